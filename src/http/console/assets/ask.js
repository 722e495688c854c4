// The form that asks for a token when this node wants one, and the button that forgets it.

import * as api from "./api.js";
import * as token from "./token.js";

const byId = (id) => document.getElementById(id);

/** The characters that a token may have in a header. The node checks the rest. */
const SENDABLE = /^[!-~]+$/;

/** Sets up the form. Calls `resume()` after the user has entered a valid token. */
export function askForTokens(resume) {
  const [form, field, button] = [byId("token"), byId("token-field"), byId("token-use")];

  const showProblem = (problem) => {
    byId("token-problem").textContent = problem;
    field.setAttribute("aria-invalid", String(Boolean(problem)));
  };

  const changed = (isWanted, hadToken) => {
    form.hidden = !isWanted;
    byId("forget").hidden = !token.isPresent();
    if (!isWanted) return;
    showProblem(hadToken ? "This node no longer accepts your token. It may have been replaced." : "");
    // Don't take the focus from a user who is typing elsewhere.
    if (document.activeElement === document.body) field.focus();
  };

  const refuse = (problem) => {
    showProblem(problem);
    field.focus();
    field.select();
  };

  form.onsubmit = async (event) => {
    event.preventDefault();
    const given = field.value.trim();
    if (!SENDABLE.test(given)) return refuse("A token has no spaces, and only ASCII characters.");
    button.disabled = true;
    try {
      if (!(await api.knows(given))) return refuse("This node does not know that token.");
    } catch (error) {
      return refuse(error.message);
    } finally {
      button.disabled = false;
    }
    field.value = "";
    token.use(given);
    resume();
  };

  byId("forget").onclick = () => token.forget();
  byId("forget").hidden = !token.isPresent();
  token.listen(changed);
}
