//! Pages with the longest names, on screens of every size, and a hasty hand.

use anyhow::{Result, ensure};
use serde_json::json;

use super::{Fixture, SOON, access, founded, pictures};

/// As long as a label of a host name may be, and without a place to break it.
const LONG: &str = "frlyondatacentertwohallfourrowtwelverackninebladeseventeenslot3";
/// What is seen outside its cell of a table.
const SPILLED: &str = "const clips = e => e && (getComputedStyle(e).overflowX !== 'visible' || (e.tagName !== 'TD' && clips(e.parentElement)));
    return [...document.querySelectorAll('td *')].filter(e => e.checkVisibility() && !clips(e.parentElement) && e.closest('td').offsetWidth > 0
        && e.getBoundingClientRect().right > e.closest('td').getBoundingClientRect().right + 1).map(e => e.textContent)";
/// Filters whose choices do not all fit.
const CLIPPED: &str = "return [...document.querySelectorAll('.filters > *')].filter(e => e.scrollWidth > e.clientWidth + 1).map(e => e.textContent)";

#[test]
fn nothing_covers_anything_and_nothing_typed_is_lost() {
    let mut fixture = founded(58, |_| {}).expect("a site starts");
    let result = long_names(&mut fixture).and_then(|()| back(&fixture));
    fixture.told(result);
}

fn long_names(f: &mut Fixture) -> Result<()> {
    f.sign_in()?;
    f.site.qb.ok(&["node", "authorize", "node-2", "node-3", "-y"])?;
    f.site.qb.ok(&["node", "rename", "node-1", LONG, "-y"])?;
    f.site.qb.ok(&["cluster", "create", "shop", "-y"])?;
    f.site.qb.ok(&["cluster", "attach", "shop", LONG, "node-2", "-y"])?;
    let mut wrong = Vec::new();
    let pages = [
        "",
        "/site/mesh",
        "/nodes",
        &format!("/nodes/{LONG}"),
        "/clusters/shop/progress",
        "/clusters/shop/nodes",
        "/intents",
        "/audit",
        "/events",
    ];
    for (number, page) in pages.into_iter().enumerate() {
        f.browser.set_viewport(1440, 900, "light")?;
        f.browser.go(&format!("{}/lyon{page}", f.door))?;
        f.browser.shows(SOON, &LONG[..8])?;
        for width in [1440, 1024, 800, 360] {
            f.browser.set_viewport(width, 900, "light")?;
            f.browser.picture(&pictures().join(format!("long-{number}-{width}.png")))?;
            for script in [access::WIDE, SPILLED, CLIPPED] {
                let found = f.browser.js(script, &[])?;
                wrong.extend((found != json!([])).then(|| format!("{page} at {width} px: {found}")));
            }
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}

/// Back changes the page behind a dialog, and leaves the dialog as it is.
fn back(f: &Fixture) -> Result<()> {
    f.browser.set_viewport(1440, 900, "light")?;
    f.browser.click(SOON, "nav a", "Clusters")?;
    f.browser.click(SOON, "button", "Create a cluster")?;
    f.browser.type_into(&f.browser.find(SOON, "input:not([type=radio])", "")?, "typed")?;
    f.browser.js("history.back()", &[])?;
    f.browser.shows(SOON, "newest first")?;
    f.browser.shows(SOON, "create cluster typed")
}
