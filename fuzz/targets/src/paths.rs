//! Fuzz target for the paths of znodes.

use zebu_proto::path;

/// Checks that the path functions agree with one another.
pub fn run(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    for line in text.split('\n') {
        check(line);
    }
}

fn check(text: &str) {
    if let Some((parent, name)) = path::split(text) {
        assert_eq!(format!("{parent}/{name}"), text);
        assert!(!name.contains('/'));
    }
    assert!(!path::event_parent(text).is_empty());
    if !path::is_valid(text) {
        return;
    }
    let (parent, name) = path::split(text).expect("a valid path has a slash");
    if text == "/" {
        return;
    }
    assert!(parent.is_empty() || path::is_valid(parent));
    assert!(!name.is_empty());
    assert!(path::is_valid(path::event_parent(text)));
    // Longer paths that servers derive from this path must be valid too: a server appends ten digits to the path of a
    // sequential node, and events can contain the paths of nodes below this one.
    assert!(path::is_valid(&format!("{text}0000000001")));
    assert!(path::is_valid(&format!("{text}/x")));
}
