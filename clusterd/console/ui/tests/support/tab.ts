import { Tab as PageTab } from "../../../../client/tests/support/tab";

/** A tab that shows the console. */
export class Tab extends PageTab {
  get editor() {
    return this.page.getByRole("textbox", { name: "SQL" });
  }

  async open(page: string, params: Record<string, string> = {}) {
    await this.page.goto(`${this.url}#/${page}?${new URLSearchParams(params).toString()}`);
  }

  async type(sql: string) {
    await this.editor.press("ControlOrMeta+a");
    await this.page.keyboard.insertText(sql);
  }

  async submit(sql: string) {
    await this.type(sql);
    await this.page.keyboard.press("ControlOrMeta+Enter");
  }

  async finished() {
    await this.page.locator('[aria-label="Results"][aria-busy="false"]').waitFor();
  }

  async run(sql: string) {
    await this.submit(sql);
    await this.finished();
  }

  async signIn(role: string, password: string) {
    await this.page.getByLabel("Role").fill(role);
    await this.page.getByLabel("Password").fill(password);
    await this.click("Sign in");
  }

  async nodeId() {
    return Number((await this.page.getByText(/^Connected to node/).innerText()).split(" ").at(-1));
  }
}
