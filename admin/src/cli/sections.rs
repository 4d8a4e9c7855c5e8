//! Groups the sub-commands in the general help. clap itself has one heading for all of them.

/// The headings with their commands. `scripts/record-release` reads all that end in "commands".
const SECTIONS: [(&str, &str); 4] = [
    ("Common commands", "status apply group slots backup"),
    ("Installation commands", "init deploy join restart"),
    (
        "Diagnostic commands",
        "failovers audit slowlog keys client monitor ack",
    ),
    (
        "Maintenance commands",
        "proxy sentinel server host zone spare db write-ack import records",
    ),
];
/// clap adds the command `help` only while it parses.
const HELP_ABOUT: &str = "Print this message, or the help of a command";

/// Replaces the list of commands in the help of `root`. A command without a section comes last.
pub(super) fn grouped(root: clap::Command) -> clap::Command {
    let visible = root.get_subcommands().filter(|sub| !sub.is_hide_set());
    let about = |sub: &clap::Command| sub.get_about().cloned().unwrap_or_default().to_string();
    let mut unlisted: Vec<_> = visible.map(|sub| (sub.get_name(), about(sub))).collect();
    unlisted.push(("help", HELP_ABOUT.to_owned()));

    let mut template = "{about}\n\n{usage-heading} {usage}\n\n".to_owned();
    for (heading, names) in SECTIONS {
        let mut rows = Vec::new();
        for wanted in names.split(' ') {
            rows.extend(unlisted.extract_if(.., |(name, _)| *name == wanted));
        }
        template += &section(&root, heading, &rows);
    }
    template += &section(&root, "Other commands", &unlisted);
    root.help_template(template + "{all-args}{after-help}")
        .override_usage("codis-admin [OPTIONS] <COMMAND>")
        .mut_subcommands(|sub| sub.hide(true))
}

fn section(root: &clap::Command, heading: &str, rows: &[(&str, String)]) -> String {
    let styles = root.get_styles();
    let (header, literal) = (styles.get_header(), styles.get_literal());
    let mut text = format!("{header}{heading}:{header:#}\n");
    for (name, about) in rows {
        text += &format!("  {literal}{name:11}{literal:#}  {about}\n");
    }
    text + "\n"
}
