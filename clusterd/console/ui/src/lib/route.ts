import type { Name } from "./sql";
import { Store } from "./store";

/** An address such as `#/catalog?schema=public&name=orders&db=shop`. */
export interface Route {
  page: string;
  params: URLSearchParams;
}

type Params = Record<string, string | undefined>;

function current(): Route {
  const [, page, query] = /^#\/([^?]*)(.*)/s.exec(location.hash) ?? [];
  return { page: page || "overview", params: new URLSearchParams(query) };
}

export const route = new Store(current());
addEventListener("hashchange", () => route.set(current()));

/** The address of a page, by default in the current database. Empty parameters are left out. */
export function href(page: string, params: Params = {}): string {
  const query = new URLSearchParams();
  for (const [key, value] of Object.entries({ db: route.value.params.get("db"), ...params })) {
    if (value) query.set(key, value);
  }
  return query.size ? `#/${page}?${query.toString()}` : `#/${page}`;
}

export const objectHref = (page: string, { schema, name }: Name) => href(page, { schema, name });

/** A routine may have the name of a relation, so its address has another key. */
export const routineHref = ({ schema, name }: Name) => href("catalog", { schema, routine: name });

export function selectedName(params: URLSearchParams, key: "name" | "routine" = "name"): Name | undefined {
  const name = params.get(key);
  return name ? { schema: params.get("schema") ?? "public", name } : undefined;
}

export function navigate(address: string) {
  history.pushState(null, "", address);
  route.set(current());
}

/** Changes the address without a new entry in the browser's history. */
export function setParams(params: Params) {
  history.replaceState(null, "", href(route.value.page, { ...Object.fromEntries(route.value.params), ...params }));
  route.set(current());
}
