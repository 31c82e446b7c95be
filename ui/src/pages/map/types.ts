/** The node or edge whose details are shown. At most one is not empty. */
export interface Selection {
  node: string;
  edge: string;
}

export type Select = (selection: Partial<Selection>) => void;
