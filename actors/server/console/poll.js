const intervalMillis = 2000;

/**
 * Calls load now and after every interval, and passes each outcome to report as {value} or {error}.
 * It pauses while the tab is hidden. It returns a function that stops polling. After that, report
 * is not called again.
 */
export function poll(load, report) {
  let timer;
  let loading = false;
  let stopped = false;

  async function run() {
    clearTimeout(timer);
    if (document.hidden || loading) return;
    loading = true;
    const outcome = await load().then(
      (value) => ({ value }),
      (error) => ({ error }),
    );
    loading = false;
    if (stopped) return;
    timer = setTimeout(run, intervalMillis);
    report(outcome);
  }

  document.addEventListener("visibilitychange", run);
  run();
  return () => {
    stopped = true;
    clearTimeout(timer);
    document.removeEventListener("visibilitychange", run);
  };
}
