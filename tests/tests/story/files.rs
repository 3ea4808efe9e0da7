//! The story by `qb apply`, with one file that grows.
//!
//! By design, a file lets no machine in, brings no software, takes no single backup and never restores. Those steps are commands.

use anyhow::Result;
use qb_tests::fleet::Id;
use serde_json::{Value, json};

use super::{ADDON, CLUSTER, Commands, LABEL, OPTION, SITE, Way};

/// The owner's computer with the description of the site.
pub(crate) struct Files {
    commands: Commands,
    site: Value,
}

impl Files {
    pub(crate) fn new(commands: Commands) -> Self {
        Self { commands, site: json!({ "site": SITE }) }
    }

    fn cluster(&mut self) -> &mut Value {
        &mut self.site["clusters"][CLUSTER]
    }

    /// Applies the file. The plan must show a difference before, and none after.
    fn apply(&self) -> Result<()> {
        let file = self.commands.file("site.yaml");
        std::fs::write(&file, self.site.to_string())?;
        let file = file.to_string_lossy();
        let plan = || self.commands.qb.run(&["apply", "-f", &file, "--plan"]);
        plan()?.ended(2)?;
        self.commands.run(&["apply", "-f", &file])?;
        plan()?.ended(0).map(drop)
    }
}

impl Way for Files {
    fn install_line(&mut self) -> Result<String> {
        self.commands.install_line()
    }

    fn authorize(&mut self, node: &str, id: &Id) -> Result<()> {
        self.commands.authorize(node, id)
    }

    fn create(&mut self, version: &str) -> Result<()> {
        self.commands.trust_publisher()?;
        self.commands.get_software(version)?;
        *self.cluster() = json!({ "driver": self.commands.driver, "version": version });
        self.apply()
    }

    fn attach(&mut self, node: &str) -> Result<()> {
        self.cluster()["control_plane"] = json!([node]);
        self.apply()
    }

    fn set_addon(&mut self, manifest: &str) -> Result<()> {
        std::fs::write(self.commands.file("manifest.yaml"), manifest)?;
        self.cluster()["addons"][ADDON]["file"] = json!("manifest.yaml");
        self.apply()
    }

    fn set_option(&mut self) -> Result<()> {
        self.cluster()["options"][OPTION.0] = json!(OPTION.1);
        self.apply()
    }

    fn label(&mut self, node: &str) -> Result<()> {
        self.site["nodes"][node]["labels"][LABEL.0] = json!(LABEL.1);
        self.apply()
    }

    fn upgrade(&mut self, version: &str) -> Result<()> {
        self.commands.get_software(version)?;
        self.cluster()["version"] = json!(version);
        self.apply()
    }

    fn back_up(&mut self) -> Result<()> {
        self.commands.back_up()
    }

    fn restore(&mut self, backup: &str) -> Result<()> {
        self.commands.restore(backup)?;
        self.commands
            .run(&["apply", "-f", &self.commands.file("site.yaml").to_string_lossy(), "--plan"])
            .map(drop)
    }
}
