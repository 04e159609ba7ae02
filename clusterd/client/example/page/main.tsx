import { connect } from "@clusterd/client";
import { StrictMode } from "react";
import { createRoot } from "react-dom/client";
import type { Origins } from "../config";
import { App } from "./app";
import type { Functions } from "./functions";
import { signIn } from "./login";

/** The bundler fills it in. */
declare const ORIGINS: Origins;

const root = createRoot(document.body.appendChild(document.createElement("main")));
try {
  const login = await signIn(ORIGINS.issuer);
  if (login) {
    const client = connect<Functions>({ url: `${ORIGINS.database}/live`, token: login.token });
    root.render(
      <StrictMode>
        <App client={client} />
      </StrictMode>,
    );
  }
} catch (error) {
  root.render(<p role="alert">Signing in has failed. {String(error)}</p>);
}
