//! The web portal in a real browser: what a visit loads, and how long until it shows a site and takes
//! input. Through `qb portal`, which needs no login; the pages are the same everywhere.

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use super::{Bench, LIMIT, NAME, print};
use crate::binaries::Binaries;
use crate::browser::Browser;
use crate::kubernetes::sham_cluster;
use crate::wait::eventually;

/// Nodes of a large site.
const CROWD: usize = 1_000;
/// Visits of a page.
const VISITS: usize = 7;
/// Name of a page, its path below the site's, and a selector of what it is for.
const PAGES: [(&str, &str, &str); 12] = [
    ("site", "", "main .overview"),
    ("actions", "/actions", ".topics li"),
    ("people", "/keys", "section[aria-label^='Person ']"),
    ("policy", "/policy", ".settings li"),
    ("intents", "/intents", "main .sec + .card li"),
    ("maintenance", "/maintenance", ".calendar li"),
    ("alerts", "/alerts", "main .ph ~ .card, main .ph ~ * .card"),
    ("addons", "/clusters/prod/addons", ".catalogue li"),
    ("options", "/clusters/prod/options", ".entries li"),
    ("upgrade", "/clusters/prod/upgrade", ".entries li"),
    ("backups", "/clusters/prod/backups", ".backup-line"),
    ("nodes", "/nodes", "main table tbody tr"),
];
/// The forms that list the site's nodes: name, the path of a page, and the button on it.
const FORMS: [(&str, &str, &str); 3] = [
    ("attach", "/clusters/prod", "Attach nodes"),
    ("maintain", "/actions", "Cordon, drain, reboot or update nodes"),
    ("revoke", "/actions", "Revoke a node"),
];
/// Clicks a button, and returns the milliseconds until its form has drawn its choices. That includes verifying the audit log.
const OPEN_FORM: &str = "return new Promise(ok => {
    const began = performance.now();
    const rows = () => document.querySelectorAll('dialog[open] .pick li').length;
    const done = () => ok({ ms: performance.now() - began, rows: rows() });
    const look = () => rows() > 0 ? requestIdleCallback(done) : requestAnimationFrame(look);
    arguments[0].click();
    look();
})";
/// Promises the time at which the page first showed what it is for and had nothing left to do. The selector is in
/// `sessionStorage`.
pub(super) const READY: &str = "window.__interactive = new Promise(ok => addEventListener('DOMContentLoaded', () => {
    const folded = () => location.pathname.endsWith('/nodes') &&
        [...document.querySelectorAll('main button')].some(b => b.textContent.startsWith('Show all'));
    const shown = () => document.querySelector(sessionStorage.getItem('awaited') ?? 'main') !== null || folded();
    const note = () => requestIdleCallback(() => ok(performance.now()));
    const watch = new MutationObserver(() => { if (shown()) { watch.disconnect(); note(); } });
    watch.observe(document.documentElement, { childList: true, subtree: true });
}));";
/// When the page could be used, and what it had loaded. It waits in the page: a driver that polls takes the processor from it.
pub(super) const LOOK: &str = "return window.__interactive.then(interactive => {
    const all = [...performance.getEntriesByType('navigation'), ...performance.getEntriesByType('resource')];
    const api = e => new URL(e.name).pathname.startsWith('/v1/');
    const sum = list => list.reduce((n, e) => n + e.transferSize, 0);
    return { interactive, pages: sum(all.filter(e => !api(e))),
        data: sum(all.filter(api)), rows: document.querySelectorAll('main table tbody tr').length };
})";

/// Shows the rows of a folded list, and says how long that takes until they are drawn.
const UNFOLD: &str = "return new Promise(ok => {
    const began = performance.now();
    const rows = () => document.querySelectorAll('main table tbody tr').length;
    const look = () => rows() > 0 ? ok({ ms: performance.now() - began, rows: rows() }) : requestAnimationFrame(look);
    [...document.querySelectorAll('main button')].find(b => b.textContent.startsWith('Show all'))?.click();
    look();
})";

/// Measures only the portal, on a new site.
///
/// # Errors
/// The site does not come up, or a page does not show its content.
pub fn run() -> Result<()> {
    let dir = tempfile::Builder::new().prefix("qb-bench-").tempdir()?;
    let mut bench = Bench::found(dir.path(), &Binaries::find()?.with_relay()?)?;
    bench.site.qb.ok(&["node", "authorize", "--waiting", "-y"])?;
    bench.wait_voters()?;
    measure(&mut bench).inspect_err(|_| eprintln!("{}", bench.site.tails(5)))?;
    bench.site.stop()?;
    Ok(())
}

pub(super) fn measure(bench: &mut Bench) -> Result<()> {
    let dir = tempfile::Builder::new().prefix("qb-bench-").tempdir()?;
    let log = dir.path().join("portal.log");
    let _portal = bench.site.qb.start(&["-y", "-o", "json", "portal", "--no-browser"], &log)?;
    let url = eventually(LIMIT, "the portal says where it is", || {
        let said = std::fs::read_to_string(&log)?;
        let line = said.lines().find(|l| l.starts_with('{')).context("it has not said it")?;
        serde_json::from_str::<Value>(line)?["url"].as_str().map(str::to_owned).context("no url")
    })?;
    let origin = url.split("/#").next().unwrap_or_default().to_owned();
    let lenient = bench.site.agents.first().context("no agent")?.url();
    let mut browser = Browser::open(dir.path(), &lenient)?;
    browser.on_every_page(READY)?;
    browser.go(&url)?;
    browser.shows(LIMIT, "qb portal")?;
    let first = browser.js(LOOK, &[])?;
    print("portal_first_visit", &json!({ "page_bytes": first["pages"], "data_bytes": first["data"] }))?;
    sham_cluster(&bench.site)?;
    visits(&mut browser, &origin, bench.site.agents.len())?;
    forms(&mut browser, &origin, bench.site.agents.len())?;
    super::growth::crowd(bench, CROWD)?;
    let all = bench.site.nodes()?.len();
    visits(&mut browser, &origin, all)?;
    // The last page visited is that of the nodes.
    let unfolded = browser.js(UNFOLD, &[])?;
    let took = unfolded["ms"].as_f64().map(|ms| (ms * 10.0).round() / 10.0);
    print("portal_unfold_nodes", &json!({ "nodes": all, "ms": took, "rows_drawn": unfolded["rows"] }))?;
    forms(&mut browser, &origin, all)
}

/// Visits each page some times, with what the browser has kept of the files.
fn visits(browser: &mut Browser, origin: &str, nodes: usize) -> Result<()> {
    for (page, path, awaited) in PAGES {
        browser.js("sessionStorage.setItem('awaited', arguments[0])", &[json!(awaited)])?;
        let (mut times, mut last) = (Vec::new(), Value::Null);
        for _ in 0..VISITS {
            browser.go(&format!("{origin}/{NAME}{path}"))?;
            let seen = browser.js(LOOK, &[]);
            last = seen.with_context(|| format!("{page}: {}", browser.text().unwrap_or_default()))?;
            times.push(last["interactive"].as_f64().context("the script returned no time")?);
        }
        let about =
            json!({ "page": page, "nodes": nodes, "data_bytes": last["data"], "rows_drawn": last["rows"] });
        print_times("portal_interactive", about, times)?;
    }
    Ok(())
}

/// Opens each form some times, each time on a page that was just loaded.
fn forms(browser: &mut Browser, origin: &str, nodes: usize) -> Result<()> {
    for (form, path, button) in FORMS {
        let (mut times, mut last) = (Vec::new(), Value::Null);
        for _ in 0..VISITS {
            browser.go(&format!("{origin}/{NAME}{path}"))?;
            let opened = browser.js_of(&browser.find(LIMIT, "main button", button)?, OPEN_FORM);
            last = opened.with_context(|| format!("{form}: {}", browser.text().unwrap_or_default()))?;
            times.push(last["ms"].as_f64().context("the script returned no time")?);
        }
        print_times(
            "portal_form",
            json!({ "form": form, "nodes": nodes, "rows_drawn": last["rows"] }),
            times,
        )?;
    }
    Ok(())
}

/// Prints a figure with the members of `about` and the spread of `times`, which are milliseconds.
fn print_times(figure: &str, mut about: Value, mut times: Vec<f64>) -> Result<()> {
    times.sort_by(f64::total_cmp);
    about["unit"] = json!("ms");
    about["n"] = json!(times.len());
    for (name, time) in
        [("min", times.first()), ("median", times.get(times.len() / 2)), ("max", times.last())]
    {
        about[name] = json!(time.map(|ms| (ms * 10.0).round() / 10.0));
    }
    print(figure, &about)
}
