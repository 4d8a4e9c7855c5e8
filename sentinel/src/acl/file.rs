//! The file of `aclfile`: one `user` line per user.

use super::{FileErrors, PubsubDefault, Users};

/// Returns the content of a file that defines these users.
pub(crate) fn text(users: &Users) -> String {
    codis_acl::file_text(users)
}

/// Parses a file. If it does not define the default user, that user is unrestricted, as in Redis.
///
/// # Errors
///
/// Returns the errors of all lines; `name` is the path as the operator wrote it.
pub(crate) fn parse(name: &str, text: &str, pubsub: PubsubDefault) -> Result<Users, FileErrors> {
    codis_acl::parse_file(name, text, pubsub)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_read_back() {
        let text_in = "user alice on  ~a (+ping ~x) +sentinel|masters\r\n\n  user bob off\n";
        let users = parse("f", text_in, PubsubDefault::default()).unwrap();
        assert_eq!(
            text(&users),
            "user alice on ~a resetchannels -@all +sentinel|masters \
             (~x resetchannels -@all +ping)\n\
             user bob off resetchannels -@all\nuser default on nopass ~* &* +@all\n"
        );
        let again = parse("f", &text(&users), PubsubDefault::default()).unwrap();
        assert_eq!(again, users);
    }

    #[test]
    fn every_error_has_the_text_of_redis() {
        let text = "user alice on +foo\nusr x\n\nuser alice on\nuser bob nope >pw\nuser bob on";
        let errors = parse("users.acl", text, PubsubDefault::default()).unwrap_err();
        assert_eq!(
            errors.to_string(),
            "users.acl:1: Error in applying operation '+foo': Unknown command or category name in \
             ACL. users.acl:2 should start with user keyword followed by the username. WARNING: \
             Duplicate user 'alice' found on line 4. users.acl:5: Syntax error. WARNING: Duplicate \
             user 'bob' found on line 6. WARNING: ACL errors detected, no change to the previously \
             active ACL rules was performed"
        );
    }
}
