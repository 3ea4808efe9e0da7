//! Steps in the portal's pages that several tests take.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use super::{Browser, ELEMENT, Element, SOON};
use crate::wait::eventually;

impl Browser {
    /// The field with this label, in the open dialog if there is one.
    fn field(&self, label: &str) -> Result<Element> {
        let label =
            self.find(SOON, "label[for], label:has(input:not(.ck, [type=radio], [type=search]))", label)?;
        let field = self.js_of(&label, "return arguments[0].control")?;
        Ok(Element(field[ELEMENT].as_str().context("the label has no field")?.to_owned()))
    }

    /// Types into the field with this label, or chooses the option whose value is `text` or whose text begins with it.
    pub fn fill(&self, label: &str, text: &str) -> Result<()> {
        let field = self.field(label)?;
        let choose = "const [field, text] = arguments;
            if (!field.options) return false;
            const all = [...field.options];
            field.value = (all.find((one) => one.value === text) ?? all.find((one) => one.text.startsWith(text))).value;
            return field.dispatchEvent(new Event('change'));";
        let args = [json!({ ELEMENT: field.0 }), json!(text)];
        if eventually(SOON, label, || self.js(choose, &args))? == true {
            return Ok(());
        }
        self.type_into(&field, text)
    }

    /// Chooses a file in the field with this label.
    pub fn choose_file(&self, label: &str, path: &Path) -> Result<()> {
        self.post(&format!("/element/{}/value", self.field(label)?.0), &json!({ "text": path })).map(drop)
    }

    /// Creates an invitation link on the page People, and returns it.
    pub fn invite(&self, admin: &str) -> Result<String> {
        self.click(SOON, "button", "Invite a person")?;
        self.type_into(&self.find(SOON, "form input", "")?, admin)?;
        self.click(SOON, "button", "Create link")?;
        self.text_of(&self.find(SOON, "code", "#join=")?)
    }

    /// Opens an invitation link, makes a key with this button, and returns its words, joined by hyphens.
    pub fn make_key(&mut self, link: &str, button: &str) -> Result<String> {
        self.go(link.trim())?;
        self.click(SOON, "button", button)?;
        ensure!(self.js("return location.hash", &[])? == "", "the token stays in the address bar");
        Ok(self.text_of(&self.find(SOON, ".words6", "")?)?.replace(' ', "-"))
    }

    /// Fills in the form for a new site that trusts the portal, up to its button. Returns the recovery words.
    pub fn describe_trusted_site(&self, site: &str, admin: &str) -> Result<String> {
        self.click(SOON, "label", "Trust this portal")?;
        self.fill("Name of the site", site)?;
        self.fill("Your user name", admin)?;
        let words = self.js_of(&self.find(SOON, ".paper", "")?, "return arguments[0].innerText")?;
        self.click(SOON, "label", "I have written the words down")?;
        words.as_str().map(str::to_owned).context("the page shows no words")
    }

    /// Types the last two of a waiting machine's six words into the checklist.
    pub fn type_last_words(&self, machine: &str, words: &str) -> Result<()> {
        let last = words.splitn(5, ' ').last().context("the machine has no words")?;
        self.fill(&format!("Last two words of {machine}"), last)
    }

    /// Fills in the form that confirms an invited person as an operator. It signs nothing.
    pub fn confirm_operator(&self, admin: &str, words: &str) -> Result<()> {
        self.click(SOON, "button", "Confirm")?;
        self.type_into(&self.find(SOON, "dialog input", "")?, admin)?;
        self.click(SOON, "dialog label", "operator")?;
        self.type_into(&self.find(SOON, "dialog textarea", "")?, words)
    }
}
