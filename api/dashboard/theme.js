// Light or dark theme. Follows the system until the user chooses one. Runs before the first paint, so that the page
// does not flash in the wrong colours.
(() => {
  const KEY = "raftmq.theme";
  const NEXT = { system: "light", light: "dark", dark: "system" };
  const root = document.documentElement;

  // This is the only script that runs when a module does not load.
  addEventListener("error", ({ target }) => {
    if (target instanceof Element && target.matches("script")) document.getElementById("pulse").textContent = "A file of this page did not load. Reload the page.";
  }, true);

  // Storage may be forbidden; then the choice lasts as long as the page.
  const read = () => {
    try { return localStorage.getItem(KEY); } catch { return null; }
  };
  const keep = (theme) => {
    try { localStorage.setItem(KEY, theme); } catch { /* the choice lasts as long as the page */ }
  };

  const show = (theme) => {
    root.dataset.theme = theme in NEXT ? theme : "system";
    const button = document.getElementById("theme");
    if (button) button.textContent = `Theme: ${root.dataset.theme}`;
  };

  show(read());
  document.addEventListener("DOMContentLoaded", () => {
    show(root.dataset.theme);
    document.getElementById("theme").addEventListener("click", () => {
      const theme = NEXT[root.dataset.theme];
      keep(theme);
      show(theme);
    });
  });
})();
