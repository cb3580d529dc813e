//! What the clients of the swarm do besides ordinary requests.

use zebu_proto::CreateMode;

use super::clients::{Request, State};
use super::sockets::ToServer;
use super::*;
use crate::swarm::{Mix, one_of};

/// The ephemeral znode for which clients compete.
const LOCK: &str = "/lock";
/// A polling client sends its next read after this time, even without an answer.
const IMPATIENCE_MS: u64 = 400;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Habit {
    /// Acts like a client of the other plans, which reconnects, hangs and closes its session now and then.
    Wanders,
    /// Reads the lock all the time, and takes the lock when it is free.
    Polls,
    /// Like `Polls`, but does nothing else, except for one change of its timeout. No write holds up its reads.
    Holds,
    /// Acts like a recipe on the Java client: takes the lock when it is free, and then only pings. After a silence of two
    /// thirds of its timeout, it tries the other servers in turn.
    Latches,
    /// Sends no ordinary requests.
    Idles,
    /// Vanishes without a FIN. A new client takes its place.
    Dies,
    /// Stays silent for about its timeout, and then reads.
    Dozes,
    /// Closes its session, and disconnects without waiting for the answer.
    Leaves,
    /// Logs in between two writes that need a login.
    LogsIn,
    /// Resumes its session with another timeout.
    ChangesTimeout,
    /// Leaves a connection without a FIN and with a write in flight, and reads at once on the next connection.
    Abandons,
}

impl Habit {
    /// Holding is listed twice, because a second holder is the rarest thing to see.
    pub(crate) const ALL: [Self; 13] = [
        Self::Wanders,
        Self::Polls,
        Self::Holds,
        Self::Holds,
        Self::Latches,
        Self::Latches,
        Self::Idles,
        Self::Dies,
        Self::Dozes,
        Self::Leaves,
        Self::LogsIn,
        Self::ChangesTimeout,
        Self::Abandons,
    ];
}

impl World {
    pub(super) fn draw_habits(&mut self, number: usize, mix: Mix) {
        let mut habits = mix.habits.of(&Habit::ALL);
        habits.retain(|_| !self.random.once_in(3));
        if habits.contains(&Habit::Latches) && self.random.once_in(2) {
            habits = vec![Habit::Latches];
        } else if habits.contains(&Habit::Holds) && !self.random.once_in(3) {
            habits = vec![Habit::Holds];
            habits.extend(self.random.once_in(2).then_some(Habit::ChangesTimeout));
        } else {
            habits.retain(|habit| !matches!(habit, Habit::Holds | Habit::Latches));
        }
        self.clients[number].habits = habits;
        // Observers begin to serve later than voters, and should get clients too.
        self.clients[number].silent_until = self.now + self.random.below(2000);
    }

    pub(super) fn draw_timeout_ms(&mut self) -> i32 {
        self.session_ms_min().cast_signed() << self.random.below(3)
    }

    /// Lets a connected client do one thing.
    pub(super) fn act_by_habit(&mut self, number: usize, mix: Mix) {
        let habits = &self.clients[number].habits;
        if let [first @ (Habit::Holds | Habit::Latches), ..] = habits[..] {
            let habit = self.clients[number].habits.drain(1..).next();
            self.follow(number, habit.unwrap_or(first));
        } else if mix.has_floods && !self.is_healed && self.random.once_in(8) {
            self.flood(number);
        } else if !habits.is_empty() && self.random.once_in(mix.habit_once_in) {
            let habit = one_of(&mut self.random, habits);
            self.follow(number, habit);
        } else if habits.contains(&Habit::Wanders) {
            self.wander(number);
        } else if !habits.contains(&Habit::Idles) {
            self.ask_by_chance(number);
        }
    }

    fn follow(&mut self, number: usize, habit: Habit) {
        let client = &mut self.clients[number];
        let State::Open(conn) = client.state else { return };
        match habit {
            Habit::Polls | Habit::Holds | Habit::Latches if self.checker.node_is_absent(LOCK) => {
                let data = self.random.next().to_be_bytes();
                self.ask(number, vec![Request::create(LOCK, CreateMode::Ephemeral, &data)]);
            }
            Habit::Wanders | Habit::Idles | Habit::Polls | Habit::Holds | Habit::Latches => {}
            Habit::Dies => self.replace_client(number),
            Habit::Dozes => {
                let timeout_ms = u64::from(client.timeout_ms.unsigned_abs());
                client.silent_until =
                    client.sent_at + self.random.between(timeout_ms * 4 / 5, timeout_ms + 3 * TICK_MS);
                client.reads_next = true;
            }
            Habit::Leaves => {
                self.ask(number, vec![Request::close()]);
                self.hang_up(number);
                self.replace_client(number);
            }
            // A simulated login bypasses the socket, so it would overtake the client's pending requests, and a write that
            // waits for its turn.
            Habit::LogsIn if client.waits() || self.plan.mix.is_some_and(|mix| mix.has_floods) => {}
            Habit::LogsIn => {
                self.create_private(number);
                self.send_to_server(conn, ToServer::LogIn);
                self.clients[number].is_logged_in = true;
                self.create_private(number);
            }
            Habit::ChangesTimeout => {
                client.answered.clear();
                self.hang_up(number);
                self.clients[number].timeout_ms = self.draw_timeout_ms();
                self.connect_to_any(number);
            }
            Habit::Abandons => self.abandon(number, conn),
        }
    }

    /// Sends many requests at once. The client may be slow to read the replies, or die before they come.
    fn flood(&mut self, number: usize) {
        let State::Open(conn) = self.clients[number].state else {
            return;
        };
        if (self.plan.mix.as_mut()).is_some_and(|mix| std::mem::take(&mut mix.has_backlog)) {
            let set = |_| Request::set("/", &self.random.next().to_be_bytes(), -1);
            let writes = (0..self.clients[number].timeout_ms / 12).map(set).collect();
            if let Some(line) = self.lines.get(&conn) {
                line.socket.throttle();
            }
            self.ask(number, writes);
            return self.replace_client(number);
        }
        for _ in 0..self.random.between(5, 30) {
            self.ask_by_chance(number);
        }
        match self.random.below(8) {
            0 => self.replace_client(number),
            1 | 2 => {
                let ms = self.random.below(1000);
                self.delay_replies(conn, ms);
            }
            _ => {}
        }
    }

    fn abandon(&mut self, number: usize, conn: ConnId) {
        if self.random.once_in(3) {
            let ms = self.random.below(2000);
            self.delay_line(conn, ms);
        }
        let data = self.random.next();
        let create = Request::create(&format!("/a{data:x}"), CreateMode::Ephemeral, &data.to_be_bytes());
        self.ask(number, vec![create]);
        self.cut_off(number);
        self.clients[number].reads_next = true;
        self.connect_to_any(number);
    }

    fn create_private(&mut self, number: usize) {
        let create = Request::create_private(self.random.next());
        self.ask(number, vec![create]);
    }

    /// Makes a client forget its connection and its session, and start again after a while.
    fn replace_client(&mut self, number: usize) {
        self.cut_off(number);
        self.clients[number].forget_session();
        self.clients[number].silent_until = self.now + self.random.below(1000);
    }

    /// Reads the lock, if a habit of the client calls for that now.
    pub(super) fn poll(&mut self, number: usize) {
        let client = &mut self.clients[number];
        if !self.has_clients || !matches!(client.state, State::Open(_)) {
            return;
        }
        let polls = client
            .habits
            .iter()
            .any(|habit| matches!(habit, Habit::Polls | Habit::Holds));
        let is_due = !client.waits() || self.now >= client.sent_at + IMPATIENCE_MS;
        if std::mem::take(&mut client.reads_next) || polls && is_due {
            self.ask(number, vec![Request::exists(LOCK, false)]);
        }
    }
}
