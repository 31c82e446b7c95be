import { CircleAlert, SearchX } from "lucide-react";
import { useRouteError } from "react-router";
import { Button, LinkButton } from "../components/Button";
import { Card, Page } from "../components/Page";
import { Empty } from "../components/States";

export function NotFoundPage() {
  return (
    <Page title="Page not found">
      <Card>
        <Empty
          icon={SearchX}
          title="There is no page at this address"
          action={<LinkButton to="/">Go to the overview</LinkButton>}
        />
      </Card>
    </Page>
  );
}

export function CrashPage() {
  const error = useRouteError();
  return (
    <Empty
      icon={CircleAlert}
      title="This page could not be displayed"
      action={<Button onClick={() => location.reload()}>Reload</Button>}
    >
      If the server was upgraded or unreachable, reloading fixes this.{" "}
      {error instanceof Error && <code>{error.message}</code>}
    </Empty>
  );
}
