//! Commands that go back in time.
