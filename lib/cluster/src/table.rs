//! Tables for people, all in one style.

use comfy_table::Table;
use comfy_table::presets::UTF8_FULL_CONDENSED;

/// An empty table.
pub fn table(header: &[&str]) -> Table {
    let mut table = Table::new();
    table
        .load_style(UTF8_FULL_CONDENSED)
        .set_header(header.to_vec());
    table
}
