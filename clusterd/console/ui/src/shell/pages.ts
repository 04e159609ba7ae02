import { ActivityPage } from "../pages/activity/page";
import { CatalogPage } from "../pages/catalog/page";
import { InsidePage } from "../pages/inside/page";
import { LivePage } from "../pages/live/page";
import { OverviewPage } from "../pages/overview/page";
import { SqlPage } from "../pages/sql/page";
import { StartPage } from "../pages/start/page";

export const PAGES = [
  { path: "overview", title: "Overview", component: OverviewPage },
  { path: "sql", title: "SQL", component: SqlPage },
  { path: "live", title: "Live", component: LivePage },
  { path: "catalog", title: "Catalog", component: CatalogPage },
  { path: "inside", title: "Inside a view", component: InsidePage },
  { path: "activity", title: "Activity", component: ActivityPage },
  { path: "start", title: "Start", component: StartPage },
] as const;
