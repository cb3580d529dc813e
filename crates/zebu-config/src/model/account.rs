//! Finds the name of the user who runs the server.

/// Returns the user name, or the numeric user id if `/etc/passwd` has no entry for the user.
pub fn name() -> String {
    let number = rustix::process::geteuid().as_raw();
    let accounts = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    find(&accounts, number).unwrap_or_else(|| number.to_string())
}

fn find(accounts: &str, number: u32) -> Option<String> {
    accounts.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        let is_it = fields.nth(1)?.parse() == Ok(number);
        is_it.then(|| name.to_owned())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn account_is_found_by_its_number() {
        let accounts = "root:x:0:0:root:/root:/bin/sh\n# a comment\nzookeeper:x:999:999::/nonexistent:/bin/false\n";
        assert_eq!(find(accounts, 999).as_deref(), Some("zookeeper"));
        assert_eq!(find(accounts, 0).as_deref(), Some("root"));
        assert_eq!(find(accounts, 1), None);
    }
}
