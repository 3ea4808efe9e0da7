//! The programs that a node needs from its distribution, and the commands that install them there.

use std::ops::RangeInclusive;

/// A family of distributions, by the program that installs its packages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PackageManager {
    /// Debian and Ubuntu.
    Apt,
    /// Fedora, RHEL and its rebuilds.
    Dnf,
    /// SUSE and openSUSE.
    Zypper,
}

impl PackageManager {
    /// The package manager of a distribution, given as [`distribution`] returns it; none for an unknown family.
    pub fn of(distribution: &[String]) -> Option<Self> {
        distribution.iter().find_map(|id| match id.as_str() {
            "debian" | "ubuntu" => Some(Self::Apt),
            "centos" | "fedora" | "rhel" => Some(Self::Dnf),
            "opensuse" | "sles" | "suse" => Some(Self::Zypper),
            _ => None,
        })
    }

    /// The command that installs packages, given with blanks between them.
    pub fn install(self, packages: &str) -> String {
        match self {
            // Images of fresh machines come without lists of packages.
            Self::Apt => format!("apt update && apt install {packages}"),
            Self::Dnf => format!("dnf install {packages}"),
            Self::Zypper => format!("zypper install {packages}"),
        }
    }

    /// The command that removes a package.
    pub fn remove(self, package: &str) -> String {
        let program = match self {
            Self::Apt => "apt",
            Self::Dnf => "dnf",
            Self::Zypper => "zypper",
        };
        format!("{program} remove {package}")
    }
}

/// The distribution and those that it is like, from the text of `/etc/os-release`: `ID`, then `ID_LIKE`.
pub fn distribution(os_release: &str) -> Vec<String> {
    let value = |key: &str| {
        let line = os_release.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
        line.unwrap_or_default().trim().trim_matches(['"', '\''])
    };
    let ids = ["ID", "ID_LIKE"].into_iter().flat_map(|key| value(key).split_whitespace());
    ids.map(str::to_ascii_lowercase).collect()
}

/// How to install a package that has the same name everywhere: a command, or a sentence for an unknown family.
pub fn install_package(distribution: &[String], package: &str) -> String {
    match PackageManager::of(distribution) {
        Some(manager) => manager.install(package),
        None => format!("install the package {package}"),
    }
}

/// A program of the distribution that kubeadm, the kubelet, a CNI plugin or the executor runs or requires.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tool {
    /// The program's name.
    pub program: &'static str,
    /// The package that has it with apt, dnf and zypper.
    packages: [&'static str; 3],
    /// The minor versions of Kubernetes 1 that need it.
    minors: RangeInclusive<u32>,
}

const EVERY_MINOR: RangeInclusive<u32> = 0..=u32::MAX;

/// All of them, by name. Agents report each that is missing, whichever release is to run.
pub const TOOLS: [Tool; 7] = [
    // kubeadm requires it up to 1.31.
    Tool {
        program: "conntrack",
        packages: ["conntrack", "conntrack-tools", "conntrack-tools"],
        minors: 0..=31,
    },
    Tool { program: "ip", packages: ["iproute2", "iproute", "iproute2"], minors: EVERY_MINOR },
    Tool { program: "iptables", packages: ["iptables"; 3], minors: EVERY_MINOR },
    // kubeadm 1.33 requires this instead of nsenter.
    Tool { program: "losetup", packages: ["mount", "util-linux", "util-linux"], minors: 33..=u32::MAX },
    Tool { program: "mount", packages: ["mount", "util-linux", "util-linux"], minors: EVERY_MINOR },
    Tool { program: "nsenter", packages: ["util-linux"; 3], minors: 0..=32 },
    Tool { program: "umount", packages: ["mount", "util-linux", "util-linux"], minors: EVERY_MINOR },
];

impl Tool {
    /// Whether this minor version of Kubernetes 1 needs it. Without one: whether every version does.
    pub fn is_needed(&self, minor: Option<u32>) -> bool {
        minor.map_or(self.minors == EVERY_MINOR, |minor| self.minors.contains(&minor))
    }

    /// The package that has it.
    pub fn package(&self, manager: PackageManager) -> &'static str {
        let [apt, dnf, zypper] = self.packages;
        match manager {
            PackageManager::Apt => apt,
            PackageManager::Dnf => dnf,
            PackageManager::Zypper => zypper,
        }
    }
}

/// How to install these programs: one command, or a sentence for an unknown family of distributions.
pub fn install_tools(distribution: &[String], tools: &[&Tool]) -> String {
    let Some(manager) = PackageManager::of(distribution) else {
        let programs: Vec<&str> = tools.iter().map(|tool| tool.program).collect();
        return format!("install the packages that have {}", programs.join(", "));
    };
    let mut packages: Vec<&str> = tools.iter().map(|tool| tool.package(manager)).collect();
    packages.sort_unstable();
    packages.dedup();
    manager.install(&packages.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_package_manager_follows_from_os_release() {
        for (os_release, manager) in [
            ("VERSION_ID=\"13\"\nID=debian\n", Some(PackageManager::Apt)),
            ("ID=linuxmint\nID_LIKE=\"ubuntu debian\"\n", Some(PackageManager::Apt)),
            ("ID_LIKE=\"rhel centos fedora\"\nID=\"rocky\"\n", Some(PackageManager::Dnf)),
            ("ID='opensuse-leap'\nID_LIKE='suse opensuse'\n", Some(PackageManager::Zypper)),
            ("ID=alpine\n", None),
            ("", None),
        ] {
            assert_eq!(PackageManager::of(&distribution(os_release)), manager, "{os_release}");
        }
    }
}
