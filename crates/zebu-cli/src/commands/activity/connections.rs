//! Lists the clients of a server without control requests: Java ZooKeeper.
//!
//! Source: `ServerCnxn.dumpConnectionInfo` for the four-letter words, `ServerCnxn.getConnectionInfo` for the admin port.

use serde_json::Value;
use zebu_client::control::Connection;
use zebu_client::ensemble::Seen;
use zebu_client::{Server, words};
use zebu_proto::SessionId;

use super::Ensemble;

impl Ensemble {
    /// Returns the connections that have a session. By default, Java refuses `cons` and has an open admin port.
    pub(super) fn connections(&self, member: &Seen) -> Result<Vec<Connection>, String> {
        let mut all = match self.by_word(member, "cons")? {
            Some(all) => all,
            None => self.by_admin_port(member).map_err(|why| {
                format!(
                    "clients are unknown; add cons to 4lw.commands.whitelist, or check --admin-port {} ({why})",
                    self.admin_port
                )
            })?,
        };
        all.retain(|connection| connection.session.is_some());
        Ok(all)
    }

    /// Sends `cons` or `stat`. Returns `None` if the word is not allowed.
    pub(super) fn by_word(&self, member: &Seen, word: &str) -> Result<Option<Vec<Connection>>, String> {
        let answer = self.ask.send(&member.server, word).map_err(|error| error.to_string())?;
        let text = String::from_utf8_lossy(&answer);
        let is_allowed = words::accepted(&text) != Err(words::Refusal::NotAllowed);
        Ok(is_allowed.then(|| text.lines().filter_map(from_line).collect()))
    }

    fn by_admin_port(&self, member: &Seen) -> Result<Vec<Connection>, String> {
        let host = member.server.host();
        let admin = Server::new(host, self.admin_port);
        let shares_host = self.members.iter().filter(|other| other.server.host() == host).count() > 1;
        if shares_host && self.admin_command(&admin, "configuration")?["client_port"] != member.server.port() {
            return Err("the port belongs to another server".to_owned());
        }
        let answer = self.admin_command(&admin, "connections")?;
        let plain = answer["connections"]
            .as_array()
            .ok_or("the answer has no connections")?;
        let secure = answer["secure_connections"].as_array().into_iter().flatten();
        Ok(plain.iter().chain(secure).filter_map(from_json).collect())
    }

    fn admin_command(&self, admin: &Server, name: &str) -> Result<Value, String> {
        let config = ureq::Agent::config_builder()
            .proxy(None)
            .max_redirects(0)
            .http_status_as_error(false);
        let agent = config.timeout_global(Some(self.ask.within)).build().new_agent();
        let mut answer = agent
            .get(format!("http://{admin}/commands/{name}"))
            .call()
            .map_err(|error| error.to_string())?;
        serde_json::from_reader(std::io::BufReader::new(answer.body_mut().as_reader()))
            .map_err(|_| "this is not the admin port of a ZooKeeper server".to_owned())
    }
}

/// Parses a line such as ` /10.0.0.1:5000[1](queued=0,recved=8,sent=8,sid=0x1f,est=1700000000000,to=30000)`.
fn from_line(line: &str) -> Option<Connection> {
    let (client, fields) = line.strip_suffix(')')?.split_once("](")?;
    let field = |name: &str| {
        fields
            .split(',')
            .find_map(|field| field.strip_prefix(name)?.strip_prefix('='))
    };
    Some(Connection {
        address: client.rsplit_once('[')?.0.rsplit('/').next()?.to_owned(),
        session: field("sid").map(str::to_owned),
        requests: field("recved")?.parse().ok()?,
        connected_ms: field("est").and_then(|ms| ms.parse().ok()).map(age_ms),
        timeout_ms: field("to").and_then(|ms| ms.parse().ok()),
        ..Connection::default()
    })
}

fn from_json(fields: &Value) -> Option<Connection> {
    Some(Connection {
        address: fields["remote_socket_address"].as_str()?.to_owned(),
        session: fields["session_id"]
            .as_i64()
            .filter(|id| *id != 0)
            .map(|id| SessionId(id).to_string()),
        requests: fields["packets_received"].as_u64()?,
        connected_ms: fields["established"].as_i64().map(age_ms),
        timeout_ms: fields["session_timeout"].as_u64(),
        ..Connection::default()
    })
}

/// Returns 0 if the server's clock is ahead.
fn age_ms(since_ms: i64) -> u64 {
    jiff::Timestamp::now()
        .as_millisecond()
        .saturating_sub(since_ms)
        .try_into()
        .unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn word_and_admin_port_describe_a_connection_alike() {
        let line =
            from_line(" /[0:0:0:0:0:0:0:1]:5[1](queued=0,recved=8,sent=8,sid=0xffffffffffffffff,lop=GETC,to=30000)");
        let json = serde_json::json!({
            "remote_socket_address": "[0:0:0:0:0:0:0:1]:5", "session_id": -1, "packets_received": 8, "session_timeout": 30000,
        });
        assert_eq!(line.unwrap(), from_json(&json).unwrap());
        for other in ["", "Clients:", "]()", " /a[1](recved=-1)"] {
            assert_eq!(from_line(other), None, "{other}");
        }
    }
}
