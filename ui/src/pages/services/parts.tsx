import type { Service } from "../../api/types";
import { Badge } from "../../components/Badge";
import { Replicas } from "../../components/Values";
import { serviceState } from "../../util/states";
import { path } from "../../util/url";

export function serviceApi({ stack, name }: Pick<Service, "stack" | "name">): string {
  return path`/v1/services/${stack}/${name}`;
}

export function hasContainers({ kind }: Service): boolean {
  return !["balancer", "external", "alias"].includes(kind);
}

/** An image reference without the digest that the server pinned. */
export function imageText(image?: string | null): string | undefined {
  return image?.replace(/@sha256:\w+$/, "");
}

export function ServiceReplicas({ service }: { service: Service }) {
  const { scaling, completed, healthy, desired } = service;
  if (!hasContainers(service)) return <span className="muted">{service.kind}</span>;
  return (
    <span className="row">
      <Replicas healthy={completed ?? (serviceState(service) === "complete" ? desired : healthy)} desired={desired} />
      {scaling?.max != null && (
        <Badge>
          auto {scaling.min ?? 0}–{scaling.max}
        </Badge>
      )}
    </span>
  );
}
