import { useCan } from "../../api/session";
import { Page, Sections } from "../../components/Page";
import { Clients } from "./Clients";
import { Doctor } from "./Doctor";
import { Encryption } from "./Encryption";
import { Ingress } from "./Ingress";
import { Networks } from "./Networks";
import { Policy } from "./Policy";

const FOR_ANY_STACK = [{ label: "Networks", segment: "networks", content: <Networks /> }];
const ALL = [
  ...FOR_ANY_STACK,
  { label: "Policy", segment: "policy", content: <Policy /> },
  { label: "Ingress", segment: "ingress", content: <Ingress /> },
  { label: "Clients", segment: "clients", content: <Clients /> },
  { label: "Encryption", segment: "encryption", content: <Encryption /> },
  { label: "Doctor", segment: "doctor", content: <Doctor /> },
];

export default function NetworkPage() {
  return (
    <Page title="Network" description="Traffic between services, between hosts and from outside.">
      <Sections base="/network" sections={useCan()("read") ? ALL : FOR_ANY_STACK} />
    </Page>
  );
}
