// Decides where a page is scrolled to. The browser cannot restore the position after Back, because
// a page is short until its data has arrived.

history.scrollRestoration = "manual";

const positions = new Map(); // by entry of the browser's history
let entry = currentEntry();
let pagedCard; // the key of the card whose pager was clicked
let pending; // scrolls the current page once it has its content

function currentEntry() {
  if (!history.state) history.replaceState({ entry: Math.random() }, "");
  return history.state.entry;
}

addEventListener("click", ({ target }) => {
  pagedCard = target.closest(".pager a")?.closest(".card").dataset.key;
});

/** Remembers the position on the page that the user has just left. Call it before the next draw. */
export function leavePage() {
  if (!pending) positions.set(entry, scrollY);
  entry = currentEntry();
  const position = positions.get(entry);
  const card = pagedCard;
  pagedCard = undefined;
  pending = () => {
    if (position !== undefined) scrollTo(0, position);
    else if (card) document.querySelector(`.card[data-key="${card}"]`)?.scrollIntoView();
  };
  scrollTo(0, 0);
}

/** Scrolls a newly loaded page to where the user left it, or to the card that was paged. */
export function restoreScroll() {
  pending?.();
  pending = undefined;
}
