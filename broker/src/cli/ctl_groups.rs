//! Groups the commands in `raftmq ctl --help`. clap has only one heading for all commands.

use clap::Command;

const GROUPS: [(&str, &str); 6] = [
    (
        "monitoring and troubleshooting",
        "doctor cluster nodes top routes explain trace tail log",
    ),
    (
        "clients and messages",
        "clients traffic subs shares publish request sub disconnect kick subscribe unsubscribe queue purge",
    ),
    ("streams and connectors", "stream connector"),
    (
        "authentication and authorization (ACL)",
        "user group role token accounts bans ban unban",
    ),
    (
        "configuration, backup and restore",
        "apply definitions plugins plugin export import",
    ),
    (
        "maintenance and scaling",
        "drain undrain rebalance join remove can-run",
    ),
];

pub(super) fn with_groups(ctl: Command) -> Command {
    let mut template = "{about}\n\n{usage-heading} {usage}\n\n".to_owned();
    for (purpose, names) in GROUPS {
        let commands = names.split(' ').filter_map(|name| {
            let command = ctl.find_subcommand(name)?;
            let aliases = command
                .get_visible_aliases()
                .map(|alias| format!(" [alias: {alias}]"));
            Some(Command::new(name).about(format!(
                "{}{}",
                command.get_about()?,
                String::from_iter(aliases)
            )))
        });
        let mut group = Command::new("ctl")
            .subcommands(commands)
            .disable_help_subcommand(true)
            .help_template("{subcommands}");
        template += &format!("Commands for {purpose}:\n{}\n", group.render_help());
    }
    ctl.help_template(template + "Options:\n{options}{after-help}")
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    #[test]
    fn each_command_is_in_one_group() {
        let mut program = super::super::CommandLine::command();
        let ctl = program.find_subcommand_mut("ctl").expect("a command");
        let help = ctl.render_help().to_string();
        for command in ctl
            .get_subcommands()
            .filter(|command| !command.is_hide_set() && command.get_name() != "help")
        {
            let name = command.get_name();
            assert_eq!(
                help.matches(&format!("\n  {name} ")).count(),
                1,
                "{name} in {help}"
            );
        }
        assert!(
            help.contains("Commands for maintenance and scaling:\n  drain "),
            "{help}"
        );
    }
}
