//! A folder over SSH, by OpenSSH's own `sftp`. It reads no configuration of the machine, and trusts only the host keys
//! that were signed with the target.

use std::io::{self, Error, ErrorKind, Write as _};
use std::path::Path;
use std::process::Stdio;

use qb_fetch::reqwest::Url;
use qb_model::standing::Target;
use tempfile::NamedTempFile;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

pub(crate) struct Sftp {
    args: Vec<String>,
    server: (String, u16),
    folder: String,
    /// The private key and the host keys, which only this user can read; they are deleted with this.
    _files: [NamedTempFile; 2],
}

/// A path as one word of a command of `sftp`.
fn quoted(path: &str) -> String {
    format!("\"{}\"", path.replace('\\', "\\\\").replace('"', "\\\""))
}

fn private_file(text: &str) -> io::Result<NamedTempFile> {
    let mut file = NamedTempFile::new()?;
    // OpenSSH takes a key only with Unix's line ends, the last one included.
    text.trim().lines().try_for_each(|line| writeln!(file, "{line}"))?;
    Ok(file)
}

impl Sftp {
    pub(crate) fn new(url: &Url, folder: &str, target: &Target, key: &str) -> io::Result<Self> {
        let (user, host, port) =
            (url.username(), url.host_str().unwrap_or_default(), url.port().unwrap_or(22));
        let is_plain = |text: &str| {
            !text.is_empty()
                && !text.starts_with('-')
                && text.chars().all(|c| c.is_ascii_alphanumeric() || "._-[:]".contains(c))
        };
        if !is_plain(user) || !is_plain(host) || folder.is_empty() {
            return Err(Error::other("the address must be sftp://USER@HOST/FOLDER"));
        }
        if !key.contains("PRIVATE KEY") {
            return Err(Error::other("SSH needs a private key without a passphrase: --secret-file FILE"));
        }
        if target.trust.is_empty() {
            return Err(Error::other(format!(
                "SSH needs the server's host keys: ssh-keyscan -p {port} {host} >FILE, then --trust FILE"
            )));
        }
        let files = [private_file(key)?, private_file(&target.trust.join("\n"))?];
        let [key, hosts] = files.each_ref().map(|file| quoted(&file.path().to_string_lossy()));
        let fixed = "-F none -b - -oIdentitiesOnly=yes -oIdentityAgent=none -oStrictHostKeyChecking=yes -oGlobalKnownHostsFile=none -oLogLevel=ERROR -oConnectTimeout=20 -oServerAliveInterval=20";
        let mut args: Vec<String> = fixed.split(' ').map(str::to_owned).collect();
        args.extend((target.kib_per_s > 0).then(|| format!("-l{}", u64::from(target.kib_per_s) * 8)));
        args.extend([
            format!("-oIdentityFile={key}"),
            format!("-oUserKnownHostsFile={hosts}"),
            format!("-P{port}"),
            format!("{user}@{host}"),
        ]);
        Ok(Self { args, server: (host.to_owned(), port), folder: quoted(folder), _files: files })
    }

    /// Options that lead through the agent's proxy; none without one. They must come first, since the first value counts.
    async fn proxy_options(&self) -> io::Result<Vec<String>> {
        let (host, port) = (self.server.0.trim_matches(['[', ']']), self.server.1);
        let Some(tunnel) = qb_fetch::outbound::forward(host, port).await? else { return Ok(Vec::new()) };
        // The name that the server has among the host keys.
        let alias = if port == 22 { host.to_owned() } else { format!("[{host}]:{port}") };
        Ok(vec![
            format!("-oHostName={}", tunnel.ip()),
            format!("-oPort={}", tunnel.port()),
            format!("-oHostKeyAlias={alias}"),
            "-oCheckHostIP=no".to_owned(),
        ])
    }

    /// Runs commands in the folder until one fails. Returns what they print.
    async fn run(&self, commands: &str) -> io::Result<String> {
        let mut command = Command::new("sftp");
        command
            .args(self.proxy_options().await?)
            .args(&self.args)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        let mut child = command.spawn().map_err(|e| match e.kind() {
            ErrorKind::NotFound => Error::other("the program sftp is missing: install OpenSSH's client"),
            _ => e,
        })?;
        if let Some(mut input) = child.stdin.take() {
            // If it has ended already, its own words say why.
            let _ = input.write_all(format!("cd {}\n{commands}\n", self.folder).as_bytes()).await;
        }
        let output = child.wait_with_output().await?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        let stderr = String::from_utf8_lossy(&output.stderr);
        let why = stderr
            .lines()
            .map(str::trim)
            .rfind(|line| !line.is_empty() && !line.starts_with("Connection closed"));
        Err(Error::other(format!("sftp: {}", why.unwrap_or("the connection was closed"))))
    }

    pub(crate) async fn list(&self) -> io::Result<Vec<(String, u64)>> {
        self.list_folders(&[String::new()]).await
    }

    /// Names and sizes of what is in these folders, which must exist. Their paths need no quoting.
    pub(crate) async fn list_folders(&self, folders: &[String]) -> io::Result<Vec<(String, u64)>> {
        let file = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
            [_, _, _, _, bytes, _, _, _, path] => {
                Some((path.rsplit('/').next()?.to_owned(), bytes.parse().ok()?))
            }
            _ => None,
        };
        let commands = Vec::from_iter(folders.iter().map(|folder| format!("ls -ln {folder}")));
        Ok(self.run(&commands.join("\n")).await?.lines().filter_map(file).collect())
    }

    /// The same for one folder, which is empty if it does not exist.
    pub(crate) async fn list_folder(&self, folder: &str) -> io::Result<Vec<(String, u64)>> {
        match self.list_folders(&[folder.to_owned()]).await {
            Err(_) if !self.has(folder).await? => Ok(Vec::new()),
            listed => listed,
        }
    }

    /// Whether a path exists. `sftp` has one exit status for all errors, so the folders on its way are listed.
    pub(crate) async fn has(&self, path: &str) -> io::Result<bool> {
        let mut folder = String::new();
        for part in path.split('/') {
            if self.list_folders(std::slice::from_ref(&folder)).await?.iter().all(|(name, _)| name != part) {
                return Ok(false);
            }
            folder += &format!("{part}/");
        }
        Ok(true)
    }

    /// Makes the folders that are missing, uploads a file as `part`, and renames that.
    pub(crate) async fn put_file(
        &self,
        folders: &[&str],
        from: &Path,
        (part, path): (&str, &str),
    ) -> io::Result<()> {
        let folders: String = folders.iter().map(|folder| format!("-mkdir {folder}\n")).collect();
        let from = quoted(&from.to_string_lossy());
        self.run(&format!("{folders}put -f {from} {part}\nrename {part} {path}")).await.map(drop)
    }

    /// Uploads a file of this many bytes. A large one continues behind what an earlier attempt has left. Returns whether it did.
    pub(crate) async fn put(
        &self,
        part: &str,
        (from, bytes): (&Path, u64),
        is_large: bool,
    ) -> io::Result<bool> {
        let from = quoted(&from.to_string_lossy());
        let files = if is_large { self.list().await? } else { Vec::new() };
        let is_continued = match files.iter().find(|(file, _)| file == part).map(|(_, before)| *before) {
            Some(before) if before == bytes => return Ok(true),
            before => before.is_some_and(|before| (1..bytes).contains(&before)),
        };
        let command = if is_continued { "reput" } else { "put" };
        self.run(&format!("{command} -f {from} {part}")).await.map(|_| is_continued)
    }

    pub(crate) async fn rename(&self, part: &str, name: &str) -> io::Result<()> {
        self.run(&format!("rename {part} {name}")).await.map(drop)
    }

    pub(crate) async fn get(&self, name: &str, to: &Path) -> io::Result<()> {
        self.run(&format!("get -f {name} {}", quoted(&to.to_string_lossy()))).await.map(drop)
    }

    pub(crate) async fn delete(&self, name: &str) -> io::Result<()> {
        self.run(&format!("rm {name}")).await.map(drop)
    }
}
