//! The syntax of record paths, which is the same for all stores.

use super::Error;

/// The maximum length of a segment, which is that of a file name on common file systems.
const SEGMENT_BYTES_MAX: usize = 255;

/// Checks that `path` has the form `/segment/segment...` and means the same in every store.
///
/// # Errors
/// The path is invalid; the error names the rule that it violates.
pub(crate) fn check(path: &str) -> Result<(), Error> {
    let refuse = |reason| {
        let path = path.to_owned();
        Err(Error::Path { path, reason })
    };
    let Some(rest) = path.strip_prefix('/') else {
        return refuse("it must start with /");
    };
    for segment in rest.split('/') {
        match segment {
            "" => return refuse("empty segments are not allowed"),
            "." | ".." => return refuse("`.` and `..` are not allowed"),
            long if long.len() > SEGMENT_BYTES_MAX => {
                return refuse("a segment is longer than 255 bytes");
            }
            odd if odd.chars().any(char::is_control) => {
                return refuse("control characters are not allowed");
            }
            _ => {}
        }
    }
    Ok(())
}

/// Returns the ancestors of `path` from the top, without the root.
pub(crate) fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').skip(1).map(|(at, _)| &path[..at])
}

/// Encodes `path` as a unique file name: `/` becomes `+`.
pub(crate) fn flat_name(path: &str) -> String {
    let mut name = String::with_capacity(path.len());
    for c in path.trim_start_matches('/').chars() {
        match c {
            '/' => name.push('+'),
            '+' => name.push_str("%2B"),
            '%' => name.push_str("%25"),
            other => name.push(other),
        }
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flat_names_are_unique() {
        assert_eq!(flat_name("/codis3/demo/topom"), "codis3+demo+topom");
        assert_ne!(flat_name("/a/b"), flat_name("/a+b"));
        assert_ne!(flat_name("/a+b"), flat_name("/a%2Bb"));
    }
}
