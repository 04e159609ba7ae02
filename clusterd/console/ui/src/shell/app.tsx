import { useErrorBoundary, useLayoutEffect, useRef } from "preact/hooks";
import { Callout, Empty, ErrorMessage } from "../components/feedback";
import type { PageProps } from "../components/layout";
import { href, route } from "../lib/route";
import { useStore } from "../lib/store";
import { connection, type Status } from "../server/connection";
import { signOut } from "../server/login";
import { MajorityWarning } from "./majority";
import { Brand, Navigation } from "./navigation";
import { PAGES } from "./pages";
import { SignIn } from "./sign-in";

export function App() {
  const status = useStore(connection.status);
  const { page, params } = useStore(route);
  const main = useRef<HTMLElement>(null);
  const place = JSON.stringify([page, params.get("schema"), params.get("name"), params.get("routine")]);
  useLayoutEffect(() => {
    if (!main.current?.contains(document.activeElement)) main.current?.focus();
    scrollTo(0, 0);
  }, [place]);

  const { phase, hello } = status;
  if (phase === "unauthenticated") return <SignIn previous={hello} />;
  if (!hello) return <Connecting {...status} />;
  return (
    <div class="shell" key={JSON.stringify([hello.user, hello.database])}>
      <button class="skip" onClick={() => main.current?.focus()}>
        Skip to the content
      </button>
      <Navigation page={page} hello={hello} connected={phase === "open"} />
      <main ref={main} tabIndex={-1}>
        {phase === "lost" && <Lost {...status} />}
        <MajorityWarning />
        <Content key={place} page={page} params={params} hello={hello} />
      </main>
    </div>
  );
}

function Content({ page, ...props }: PageProps & { page: string }) {
  const failure: unknown = useErrorBoundary(reportError)[0];
  if (failure instanceof Error)
    return <ErrorMessage error={{ message: "This page has failed.", detail: failure.message }} />;
  const Component = PAGES.find(({ path }) => path === page)?.component;
  return Component ? (
    <Component {...props} />
  ) : (
    <Empty>
      There is no page at this address. <a href={href("overview")}>Go to the overview</a>.
    </Empty>
  );
}

function Lost({ error }: Status) {
  return (
    <>
      <Callout tone="warning" role="status">
        <strong>The connection was lost.</strong> The console is reconnecting; until then this page may be out of date.
      </Callout>
      <ErrorMessage error={error} />
    </>
  );
}

function Connecting({ phase, error }: Status) {
  return (
    <main class="entrance">
      <Brand />
      <ErrorMessage error={error} />
      <p class="muted" role="status">
        {phase === "lost" ? "No node has accepted the connection. Trying again…" : "Connecting…"}
      </p>
      {error && (
        <div class="row">
          {route.value.params.has("db") && (
            <a class="button" href="#/overview">
              Use the default database
            </a>
          )}
          <button onClick={() => void signOut()}>Sign out</button>
        </div>
      )}
    </main>
  );
}
