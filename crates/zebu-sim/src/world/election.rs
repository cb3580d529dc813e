//! Connections between the servers' election ports.

use zebu_proto::quorum::ElectionMessage;

use super::*;

impl World {
    pub(super) fn index_of(&self, sid: Sid) -> Option<usize> {
        self.servers.iter().position(|server| server.sid == sid)
    }

    pub(super) fn delay(&mut self) -> u64 {
        let (late_once_in, usual_ms_max) = if self.plan.has_prompt_clients {
            (2000, 1)
        } else {
            (50, 8)
        };
        let may_be_late = self.plan.mix.is_none_or(|mix| mix.has_late_messages);
        if self.random.once_in(late_once_in) && may_be_late && !self.is_healed {
            self.random.between(50, 800)
        } else {
            self.random.between(1, usual_ms_max)
        }
    }

    /// Returns the time that a message between two servers takes beyond [`World::delay`].
    pub(super) fn link_delay(&self, servers: [usize; 2]) -> u64 {
        let [one, other] = servers.map(|index| self.servers[index].unlinked_until);
        self.link_ms + one.max(other).saturating_sub(self.now)
    }

    pub(super) fn send_notification(&mut self, from: usize, ms: u64, to: Sid, notification: Rc<[u8]>) {
        let Some(to) = self.index_of(to) else { return };
        self.links.entry((from, to)).or_insert((None, false)).0 = Some(notification.clone());
        let mut delay = self.delay();
        if self.loses_notifications {
            match self.random.below(6) {
                // Drop the notification, as if a newer one had replaced it in the sender's queue.
                0 => return,
                // Provoke a race at the end of the election. A server that has a quorum waits 200 ms for a better vote,
                // so deliver this notification just before or just after that deadline.
                1 => delay = self.random.between(198, 202),
                2 => delay = self.random.between(1, 600),
                3 => {
                    let late = self.random.between(1, 600);
                    let notification = notification.clone();
                    self.at(late, Event::Notify { from, to, notification });
                }
                _ => {}
            }
        }
        let delay = delay + self.link_delay([from, to]);
        self.at(ms + delay, Event::Notify { from, to, notification });
    }

    pub(super) fn notify(&mut self, from: usize, to: usize, notification: &[u8]) -> Outcome<()> {
        let sid = self.servers[from].sid;
        if self.impaired.one_way.contains(&(from, to)) {
            return Ok(());
        }
        if self.blocked.contains(&(from, to)) {
            for pair in [(from, to), (to, from)] {
                self.links.entry(pair).or_insert((None, false)).1 = false;
            }
            return Ok(());
        }
        if self.servers[to].process.is_none() {
            let sid = self.servers[to].sid;
            let delay = self.random.between(1, 5);
            self.at(delay, Event::Unreachable { at: from, sid });
            return Ok(());
        }
        // When a connection is established, both servers resend their last notification.
        for pair in [(from, to), (to, from)] {
            let (last, is_connected) = self.links.entry(pair).or_insert((None, false));
            if !std::mem::replace(is_connected, true)
                && let Some(notification) = last.clone()
                && pair == (to, from)
            {
                let delay = self.random.between(1, 8);
                let notify = Event::Notify {
                    from: to,
                    to: from,
                    notification,
                };
                self.at(delay, notify);
            }
        }
        let notification = ElectionMessage::decode(notification);
        let notification = notification.unwrap_or_else(|error| panic!("a notification of {sid}: {error}"));
        let side = self.side(to);
        self.act(side, |member, machine| member.notified(machine, sid, &notification))
    }
}
