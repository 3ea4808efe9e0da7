//! A real browser, driven over the WebDriver protocol: plain HTTP with JSON to a driver on loopback.
//! It has a client of its own: the maintained crates have licences that this project does not link.

pub mod accessibility;
mod authenticator;
mod driver;
mod portal;

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::time::Duration;

use crate::command::Qb;
use crate::site::ADMIN;
use crate::wait::eventually;
use anyhow::{Context as _, Result, bail, ensure};
pub use authenticator::Authenticator;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use driver::Driver;
use serde_json::{Value, json};

/// How long a page may take to show what it should show at once.
const SOON: Duration = Duration::from_secs(30);
/// Longest answer of the driver: a page that is checked for accessibility takes seconds.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The member that holds an element's reference, by the standard.
const ELEMENT: &str = "element-6066-11e4-a52e-4f735466cecf";
/// Collects what the page's own policy refused, in every document from its beginning.
const WATCH: &str = "window.__refused = []; addEventListener('securitypolicyviolation', e => \
    window.__refused.push(`${e.effectiveDirective} ${e.blockedURI} ${e.sourceFile}:${e.lineNumber}`));";

/// An element of the page.
pub struct Element(String);

/// A browser with one window and an empty profile.
pub struct Browser {
    session: String,
    refused: Vec<String>,
    driver: Driver,
}

impl Browser {
    /// Starts a driver and a browser; all their files lie below `dir`. `lenient` is the one host whose
    /// certificate nobody signed.
    pub fn open(dir: &Path, lenient: &str) -> Result<Self> {
        ensure!(lenient.starts_with("https://127."), "{lenient} is not on loopback");
        let mut browser = Self { session: String::new(), refused: Vec::new(), driver: Driver::start(dir)? };
        let capabilities = json!({ "alwaysMatch": browser.driver.capabilities });
        let made = browser.call("POST", "/session", &json!({ "capabilities": capabilities }))?;
        browser.session = made["sessionId"].as_str().context("no session")?.to_owned();
        match browser.driver.is_chromium {
            true => browser.on_every_page(WATCH)?,
            false => browser.set_viewport(1440, 900, "light")?,
        }
        Ok(browser)
    }

    fn call(&self, method: &str, path: &str, body: &Value) -> Result<Value> {
        let port = self.driver.port;
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        let body = if method == "GET" { String::new() } else { body.to_string() };
        write!(
            stream,
            "{method} {path} HTTP/1.1\r\nHost: localhost:{port}\r\nContent-Type: application/json\r\n\
             Content-Length: {}\r\nConnection: close\r\n\r\n{body}",
            body.len()
        )?;
        let body = read_answer(stream).with_context(|| format!("{method} {path}"))?;
        let mut answer: Value = serde_json::from_slice(&body).context("the driver answers no JSON")?;
        let value = answer["value"].take();
        if let Some(error) = value["error"].as_str() {
            bail!(
                "{path}: {error}: {}",
                value["message"].as_str().unwrap_or_default().lines().next().unwrap_or_default()
            );
        }
        Ok(value)
    }

    fn post(&self, leaf: &str, body: &Value) -> Result<Value> {
        self.call("POST", &format!("/session/{}{leaf}", self.session), body)
    }

    fn cdp(&self, command: &str, params: &Value) -> Result<Value> {
        self.post("/goog/cdp/execute", &json!({ "cmd": command, "params": params }))
    }

    /// Runs a script in every document from its beginning.
    ///
    /// # Errors
    /// The driver refuses.
    pub fn on_every_page(&self, script: &str) -> Result<()> {
        self.cdp("Page.addScriptToEvaluateOnNewDocument", &json!({ "source": script })).map(drop)
    }

    /// Opens an address.
    pub fn go(&mut self, url: &str) -> Result<()> {
        self.collect()?;
        self.post("/url", &json!({ "url": url }))?;
        if !self.driver.is_chromium {
            self.js(WATCH, &[])?;
        }
        Ok(())
    }

    fn collect(&mut self) -> Result<()> {
        let new = self.js("return (window.__refused ?? []).splice(0)", &[])?;
        self.refused
            .extend(new.as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned));
        Ok(())
    }

    /// What the pages' own policy refused so far.
    pub fn refused(&mut self) -> Result<Vec<String>> {
        self.collect()?;
        Ok(self.refused.clone())
    }

    /// Runs a script in the page, as a function's body.
    pub fn js(&self, script: &str, args: &[Value]) -> Result<Value> {
        self.post("/execute/sync", &json!({ "script": script, "args": args }))
    }

    /// The text that a person sees in the page.
    pub fn text(&self) -> Result<String> {
        let text = self.js("return document.body.innerText", &[])?;
        Ok(text.as_str().unwrap_or_default().to_owned())
    }

    /// Waits until the page shows a text.
    pub fn shows(&self, limit: Duration, text: &str) -> Result<()> {
        eventually(limit, &format!("the page shows {text:?}"), || {
            let seen = self.text()?;
            ensure!(
                seen.to_lowercase().contains(&text.to_lowercase()),
                "it shows: {}",
                seen.replace('\n', " | ")
            );
            Ok(())
        })
    }

    /// Waits for an element that can be seen and used, by CSS and by a part of its text or label.
    pub fn find(&self, limit: Duration, css: &str, text: &str) -> Result<Element> {
        let script = "const [css, text] = arguments;
            const root = document.querySelector('dialog[open]') ?? document;
            return [...root.querySelectorAll(css)].find(e => e.checkVisibility() && !e.disabled &&
                `${e.innerText ?? ''} ${e.getAttribute('aria-label') ?? ''}`.toLowerCase()
                    .includes(text.toLowerCase())) ?? null";
        eventually(limit, &format!("{css} with {text:?}"), || {
            let found = self.js(script, &[json!(css), json!(text)])?;
            let id = found[ELEMENT].as_str();
            Ok(Element(
                id.with_context(|| {
                    format!("it is not there: {}", self.text().unwrap_or_default().replace('\n', " | "))
                })?
                .to_owned(),
            ))
        })
    }

    /// Runs a script with an element.
    pub fn js_of(&self, element: &Element, script: &str) -> Result<Value> {
        self.js(script, &[json!({ ELEMENT: element.0 })])
    }

    /// The text of an element.
    pub fn text_of(&self, element: &Element) -> Result<String> {
        let text = self.js("return arguments[0].innerText", &[json!({ ELEMENT: element.0 })])?;
        Ok(text.as_str().unwrap_or_default().trim().to_owned())
    }

    /// Clicks as a person would: what lies above it gets the click.
    pub fn click(&self, limit: Duration, css: &str, text: &str) -> Result<()> {
        eventually(limit, &format!("a click on {css} with {text:?}"), || {
            let element = self.find(Duration::from_secs(1), css, text)?;
            // The driver clicks where the element was a moment ago, which misses if the page has moved it meanwhile.
            let target = [json!({ ELEMENT: element.0 })];
            let watch = "const e = arguments[0]; e.isMissed = e.tagName === 'BUTTON' && !e.disabled;
                e.addEventListener('click', () => { e.isMissed = false }, { once: true, capture: true })";
            self.js(watch, &target)?;
            self.post(&format!("/element/{}/click", element.0), &json!({}))?;
            // After a click that leaves the page, the element is gone.
            let is_missed = self.js("return arguments[0].isMissed", &target).is_ok_and(|it| it == true);
            anyhow::ensure!(!is_missed, "the click went beside it");
            Ok(())
        })
    }

    /// Types into an element.
    pub fn type_into(&self, element: &Element, text: &str) -> Result<()> {
        // End, and Backspace for each character. The driver's own way to clear tells the page nothing, which may then draw
        // the old text again.
        let length = self.js("return arguments[0].value.length", &[json!({ ELEMENT: element.0 })])?;
        let old = usize::try_from(length.as_u64().context("it is no field")?)?;
        let text = format!("\u{e010}{}{text}", "\u{e003}".repeat(old));
        self.post(&format!("/element/{}/value", element.0), &json!({ "text": text })).map(drop)
    }

    /// Presses keys one after the other, wherever the focus is.
    pub fn press(&self, keys: &str) -> Result<()> {
        let strokes: Vec<Value> = keys
            .chars()
            .flat_map(|key| {
                ["keyDown", "keyUp"].map(|kind| json!({ "type": kind, "value": key.to_string() }))
            })
            .collect();
        let actions = json!({ "actions": [{ "type": "key", "id": "keys", "actions": strokes }] });
        self.post("/actions", &actions).map(drop)
    }

    /// What has the focus: its tag, label and text.
    pub fn focus(&self) -> Result<String> {
        let script = "const e = document.activeElement;
            return `${e.tagName} ${e.getAttribute('aria-label') ?? ''} ${e.type ?? ''} ${(e.innerText ?? '').slice(0, 60)}`";
        Ok(self.js(script, &[])?.as_str().unwrap_or_default().to_owned())
    }

    /// Tabs until the focus is on what the words name.
    pub fn tab_to(&self, words: &str) -> Result<()> {
        let mut seen = Vec::new();
        for _ in 0..80 {
            let at = self.focus()?;
            if at.contains(words) {
                return Ok(());
            }
            seen.push(at);
            self.press("\u{e004}")?;
        }
        bail!("the keyboard does not reach {words:?}: {}", seen.join(" > "))
    }

    /// How wide the page is, and which colours the system wants. Firefox and WebKit have a least width.
    pub fn set_viewport(&self, width: u32, height: u32, scheme: &str) -> Result<()> {
        if !self.driver.is_chromium {
            self.post("/window/rect", &json!({ "width": width, "height": height }))?;
            return self
                .js("document.documentElement.dataset.theme = arguments[0]", &[json!(scheme)])
                .map(drop);
        }
        let metrics = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        self.cdp("Emulation.setDeviceMetricsOverride", &metrics)?;
        let media = json!({ "features": [{ "name": "prefers-color-scheme", "value": scheme }] });
        self.cdp("Emulation.setEmulatedMedia", &media).map(drop)
    }

    /// A picture of the whole page.
    pub fn picture(&self, path: &Path) -> Result<()> {
        if !self.driver.is_chromium {
            return self.capture(path);
        }
        // Chromium draws the whole page without its scrollbar, and would cut off as much at the right.
        self.js("document.documentElement.style.scrollbarWidth = 'none'", &[])?;
        let captured = self.capture(path);
        self.js("document.documentElement.style.scrollbarWidth = ''", &[]).and(captured)
    }

    fn capture(&self, path: &Path) -> Result<()> {
        let shot =
            match self.driver.is_chromium {
                true => self.cdp(
                    "Page.captureScreenshot",
                    &json!({ "format": "png", "captureBeyondViewport": true }),
                )?["data"]
                    .take(),
                false => self.call("GET", &format!("/session/{}/screenshot", self.session), &Value::Null)?,
            };
        let bytes = STANDARD.decode(shot.as_str().context("no picture")?)?;
        if let Some(dir) = path.parent() {
            std::fs::create_dir_all(dir)?;
        }
        std::fs::write(path, bytes).with_context(|| format!("cannot write {}", path.display()))
    }

    /// Clicks a button of the login, and first unfolds the other ways to log in if it is among them.
    pub fn choose_login(&self, limit: Duration, text: &str) -> Result<()> {
        let briefly = Duration::from_millis(300);
        eventually(limit, &format!("the login offers {text:?}"), || {
            if self.find(briefly, "button", text).is_err() {
                self.click(briefly, "details:not([open]) > summary", "Other ways to log in")?;
            }
            self.click(briefly, "button", text)
        })
    }

    /// Makes a key in this browser for the origin of `url`, has it added as the page says, and logs in there.
    pub fn sign_in(&mut self, qb: &Qb, url: &str) -> Result<()> {
        self.go(url)?;
        self.choose_login(SOON, "Make a key for this browser")?;
        self.shows(SOON, "not added yet")?;
        let shown = self.find(SOON, "code", " admin add-key ")?;
        let command = self.text_of(&shown)?;
        let print = self.find(SOON, ".words6", "")?;
        let print = self.text_of(&print)?;
        ensure!(print.split('-').count() == 4, "{print}");
        // As it stands there, but for the admin's id, which a page without a session does not know.
        let typed = command.replace("ADMIN", ADMIN);
        let args = typed.strip_prefix("qb ").context("the command is one of qb")?.split(' ');
        let args: Vec<&str> = std::iter::once("-y").chain(args).collect();
        let ran = qb.ok(&args)?;
        let said = format!("{}{}", ran.stdout, ran.stderr);
        ensure!(said.contains(&print), "the page shows {print}, the terminal: {said}");
        // A relay hears of the key a moment after the site.
        eventually(SOON, "the login is taken", || {
            // Nobody clicks twice: the page may have been slow to say that it was.
            if self.text()?.contains("Mira Okafor") {
                return Ok(());
            }
            self.click(Duration::from_secs(2), "button", "Log in")?;
            self.shows(Duration::from_secs(2), "Mira Okafor")
        })
    }
}

/// Reads an answer by its length: the driver keeps connections open, whatever it is asked.
fn read_answer(stream: TcpStream) -> Result<Vec<u8>> {
    let mut stream = BufReader::new(stream);
    let mut length = None;
    loop {
        let mut line = String::new();
        ensure!(stream.read_line(&mut line)? > 0, "the driver's answer ends in its head");
        if line.trim().is_empty() {
            break;
        }
        if let Some((name, value)) = line.split_once(':')
            && name.eq_ignore_ascii_case("content-length")
        {
            length = Some(value.trim().parse::<usize>()?);
        }
    }
    let mut body = vec![0; length.context("the driver's answer has no length")?];
    stream.read_exact(&mut body)?;
    Ok(body)
}

impl Drop for Browser {
    fn drop(&mut self) {
        // Ends the browser; the driver itself is killed after it. If that fails, so has the test.
        let _ = self.call("DELETE", &format!("/session/{}", self.session), &json!({}));
    }
}
