//! Reviews the rooms for large requests and replies, so that slow holders make way for faster clients.

use std::sync::Arc;
use std::time::Duration;

use crate::state::shared::Shared;
use crate::state::thread::PanicGuard;

const INTERVAL: Duration = Duration::from_millis(500);
const INTERVAL_WITH_WAITERS: Duration = Duration::from_millis(100);

pub(crate) async fn run(shared: Arc<Shared>) {
    let _guard = PanicGuard::new(&shared);
    let rooms = &shared.clients.limits.rooms;
    loop {
        if rooms.all().iter().any(|room| room.has_waiters()) {
            tokio::time::sleep(INTERVAL_WITH_WAITERS).await;
        } else if tokio::time::timeout(INTERVAL, rooms.referee.notified()).await.is_ok() {
            continue;
        }
        rooms.all().iter().for_each(|room| room.review());
    }
}
