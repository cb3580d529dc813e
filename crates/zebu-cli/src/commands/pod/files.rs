//! Joins the chart's configuration with passwords from secrets, which the chart's templates cannot read.

use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};

use clap::Args;
use zebu_proto::{DigestAlgorithm, properties, text};
use zebu_server::config::jaas::password_section;

#[derive(Args)]
pub(crate) struct Prepare {
    /// Folder with zoo.cfg and the keys of the secrets.
    from: PathBuf,
    /// Folder for the results.
    to: PathBuf,
    /// Make the login in FROM/superuser (super:PASSWORD) the superuser. Without that file, draw a password.
    #[arg(long)]
    superuser: bool,
    /// A JAAS section that accepts these users, with the passwords in FROM/SECTION.
    #[arg(long, value_name = "SECTION=USERS", value_parser = pair)]
    accept: Vec<(String, String)>,
    /// A JAAS section that logs in as this user, with the password in FROM/SECTION.
    #[arg(long, value_name = "SECTION=USER", value_parser = pair)]
    login: Vec<(String, String)>,
}

fn pair(text: &str) -> Result<(String, String), &'static str> {
    let (section, users) = text.split_once('=').ok_or("= is missing")?;
    Ok((section.to_owned(), users.to_owned()))
}

impl Prepare {
    pub(super) fn run(&self) -> Result<(), Box<dyn Error>> {
        let mut config = self.read("zoo.cfg")?.into_bytes();
        if self.superuser {
            let login = match self.from.join("superuser").exists() {
                true => self.read("superuser")?,
                false => random_login()?,
            };
            if login.strip_prefix("super:").is_none_or(str::is_empty) {
                return Err("the key superuser of the secret must have the form super:PASSWORD".into());
            }
            let digest = zebu_server::digest_of_login(DigestAlgorithm::Sha1, &login);
            properties::add(&mut config, "DigestAuthenticationProvider.superDigest", &digest);
            // The secret may change while the pod runs. This copy always fits the digest.
            self.write("superuser", login.as_bytes())?;
        }
        self.write("jaas.conf", self.jaas()?.as_bytes())?;
        Ok(self.write("zoo.cfg", &config)?)
    }

    fn jaas(&self) -> Result<String, String> {
        let mut jaas = String::new();
        for (name, user) in &self.login {
            let options = [
                ("username".to_owned(), &**user),
                ("password".to_owned(), &self.read(name)?),
            ];
            jaas += &password_section(name, options)?;
        }
        for (name, users) in &self.accept {
            let (users, text) = (list(users), self.read(name)?);
            let passwords = passwords_of(&users, &text).map_err(|error| format!("{name}: {error}"))?;
            jaas += &password_section(name, users.iter().map(|user| format!("user_{user}")).zip(passwords))?;
        }
        Ok(jaas)
    }

    fn read(&self, name: &str) -> Result<String, String> {
        read(&self.from.join(name))
    }

    fn write(&self, name: &str, bytes: &[u8]) -> Result<(), String> {
        at(&self.to.join(name), |path| fs::write(path, bytes))
    }
}

/// Reads a key of a secret.
pub(super) fn read(path: &Path) -> Result<String, String> {
    let bytes = at(path, |path| fs::read(path))?;
    text::value(&bytes).map_err(|error| format!("{}: {error}", path.display()))
}

/// Returns one password for each user. The password of a single user is not split.
pub(super) fn passwords_of<'a>(users: &[&str], text: &'a str) -> Result<Vec<&'a str>, String> {
    let passwords = if users.len() == 1 { vec![text] } else { list(text) };
    match (users.len(), passwords.len()) {
        (users, found) if users != found => {
            Err(format!("there are {users} users, but the secret has {found} passwords"))
        }
        _ => Ok(passwords),
    }
}

/// Returns a login that only this pod's server accepts.
fn random_login() -> Result<String, String> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| format!("no random numbers for the superuser's password: {error}"))?;
    Ok(format!("super:{:032x}", u128::from_be_bytes(bytes)))
}

pub(super) fn at<T>(path: &Path, access: impl FnOnce(&Path) -> std::io::Result<T>) -> Result<T, String> {
    access(path).map_err(|error| format!("{}: {error}", path.display()))
}

/// Splits users or passwords as Bitnami's image does.
fn list(text: &str) -> Vec<&str> {
    text.split([',', ';', ' ']).filter(|item| !item.is_empty()).collect()
}
