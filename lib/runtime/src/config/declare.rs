//! Declares a struct of settings together with its defaults and its reader.

/// Declares a struct whose public fields are the keys of a settings file.
///
/// Each entry has the form `name: Type = default => getter(rule),`:
///
/// - `name` is the field and the key. `name as "key"` declares another key, also for serde.
/// - `getter` is a method of [`Document`](crate::config::Document), and `rule` is its range, its
///   choices or its validator.
/// - Without `= default`, the field has the default of its type.
/// - Without `=> getter(rule)`, the caller reads the field. This is for nested settings.
///
/// The macro implements [`Default`] and a private method, `read_keys(&mut self, &mut Document)`.
/// The caller checks the rules that span several keys afterwards.
///
/// ```
/// # use codis_runtime::config::Document;
/// codis_runtime::settings! {
///     struct Settings {
///         product_name: String = "codis-demo".into() => any_text(),
///         sentinel_quorum: u32 = 2 => integer(1..=100),
///     }
/// }
///
/// let mut settings = Settings::default();
/// let mut document = Document::parse("dashboard.toml", "sentinel_quorum = 3").unwrap();
/// settings.read_keys(&mut document);
/// document.finish().unwrap();
/// assert_eq!((&*settings.product_name, settings.sentinel_quorum), ("codis-demo", 3));
/// ```
#[macro_export]
macro_rules! settings {
    (
        $(#[$attribute:meta])*
        $visibility:vis struct $name:ident {$(
            $(#[$field_attribute:meta])*
            $field:ident $(as $key:literal)?: $type:ty $(= $default:expr)?
                $(=> $getter:ident($($rule:expr)?))?,
        )*}
    ) => {
        $(#[$attribute])*
        $visibility struct $name {$(
            $(#[$field_attribute])*
            $(#[serde(rename = $key)])?
            pub $field: $type,
        )*}

        impl Default for $name {
            fn default() -> Self {
                Self {$(
                    $field: $crate::settings!(@first $($default,)? Default::default()),
                )*}
            }
        }

        impl $name {
            /// Reads each key that has a getter. Problems are recorded in `document`.
            fn read_keys(&mut self, document: &mut $crate::config::Document) {$(
                let _key = $crate::settings!(@first $($key,)? stringify!($field));
                $(document.$getter(_key, &mut self.$field $(, $rule)?);)?
            )*}
        }
    };
    (@first $first:expr $(, $fallback:expr)?) => {
        $first
    };
}
