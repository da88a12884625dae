//! The `verbatim` command.

fn main() -> std::process::ExitCode {
    verbatim_cli::run()
}
