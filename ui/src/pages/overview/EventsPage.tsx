import { Page } from "../../components/Page";
import { Events } from "../../widgets/Events";

export function EventsPage() {
  return (
    <Page title="Events" description="What happened in this environment, newest first.">
      <Events />
    </Page>
  );
}
