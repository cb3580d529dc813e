//! The limit on tree depth.

/// Maximum depth of a node, chosen so that Java servers do not overflow their stack.
///
/// Java servers process the tree recursively. With the default stack size, they can neither write a snapshot nor
/// restart once the tree is two to three thousand levels deep. The limit leaves a margin for JVMs with smaller stacks,
/// and is still more than twice as deep as any application needs.
///
/// Source: `DataTree.serializeNode`.
const LEVELS_MAX: usize = 1000;

/// Returns whether a node with this path would be too deep for Java servers.
#[must_use]
pub fn is_too_deep(path: &str) -> bool {
    // Check the length first, to avoid counting slashes in most paths. Each level takes at least two bytes (`/a`), so
    // only a path longer than `2 * LEVELS_MAX` can be too deep.
    path.len() > 2 * LEVELS_MAX && path.bytes().filter(|byte| *byte == b'/').count() > LEVELS_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_are_not_deep() {
        assert!(!is_too_deep(&"/a".repeat(1000)));
        assert!(is_too_deep(&"/a".repeat(1001)));
        let long = alloc::format!("/{}", "a".repeat(100_000));
        assert!(!is_too_deep(&long));
        assert!(!is_too_deep(&long.repeat(3)));
    }
}
