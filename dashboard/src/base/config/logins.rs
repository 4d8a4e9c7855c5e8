//! The users and passwords at the servers and the sentinels.

use codis_runtime::config::Document;
use codis_runtime::peer::Login;

use super::Settings;

impl Settings {
    /// Returns the dashboard's own login at the servers.
    pub(crate) fn server_login(&self) -> Login {
        let (user, password) = (&self.product_auth_user, &self.product_auth_pass);
        Login::of_product(user, password, &self.product_auth)
    }

    /// Returns the sentinels' login at the servers.
    pub(crate) fn monitor_login(&self) -> Login {
        match self.sentinel_server_user.as_str() {
            "" => self.server_login(),
            user => Login::of_product(user, &self.sentinel_server_pass, &self.product_auth),
        }
    }

    /// Checks that each user has a password.
    pub(super) fn check_logins(&self, d: &mut Document) {
        if self.sentinel_server_user.is_empty() && !self.sentinel_server_pass.is_empty() {
            let text = "a password needs a user: set sentinel_server_user too";
            d.problem("sentinel_server_pass", text);
        }
        if self.server_login().lacks_password() {
            let text = "a user needs a password: set product_auth_pass too";
            d.problem("product_auth_user", text);
        } else if self.monitor_login().lacks_password() {
            let text = "a user needs a password: set sentinel_server_pass too";
            d.problem("sentinel_server_user", text);
        }
        if self.sentinel_login().lacks_password() {
            let text = "a user needs a password: set sentinel_auth_pass too";
            d.problem("sentinel_auth_user", text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sentinels_use_the_login_of_the_dashboard_unless_they_have_a_user() {
        let logins = |lines: &[&str]| {
            let read = Settings::read(Document::parse("t", &lines.join("\n")).unwrap()).unwrap();
            [read.server_login(), read.monitor_login()].map(|it| it.user + ":" + &it.password)
        };
        let lines = [
            "product_auth = 'all'",
            "product_auth_user = 'd'",
            "product_auth_pass = 'own'",
            "sentinel_server_user = 's'",
            "sentinel_server_pass = 'its'",
        ];
        assert_eq!(logins(&lines[..1]), [":all", ":all"]);
        assert_eq!(logins(&lines[..2]), ["d:all", "d:all"]);
        assert_eq!(logins(&lines[..3]), ["d:own", "d:own"]);
        assert_eq!(logins(&lines[..4]), ["d:own", "s:all"]);
        assert_eq!(logins(&lines), ["d:own", "s:its"]);
    }
}
