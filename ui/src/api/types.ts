// The API's types, which `npm run types` generates from the server's OpenAPI document.

import type * as api from "../../generated/api";

export type * from "../../generated/api";

// The DOM has types named `Blob` and `Event`.
export type Secret = api.Blob;
export type FleetEvent = api.Event;

/** The generator takes a field with a default to be always present, but the server omits those of `scaling`. */
export type Service = Omit<api.Service, "scaling"> & { scaling?: Partial<api.Scaling> | null };
