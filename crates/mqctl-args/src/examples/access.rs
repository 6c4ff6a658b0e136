//! The examples below the help texts of the commands about access.

pub(crate) const AUTH: &str = "\
Examples:
  mqctl auth status
  mqctl auth enforce
  mqctl --local mq-data auth observe

A cluster is open until it gets its first user or an OIDC issuer, and then enforces ACLs. In observe mode, requests \
are allowed and each broker's audit log records those that would be denied. A known user's wrong password is refused \
in every mode.";

pub(crate) const USER: &str = "\
Examples:
  mqctl user create billing --role reader --generate-password
  mqctl user list
  mqctl user delete billing --dry-run

A token authenticates even if its user does not exist. To block its holder, create the user and deny it all \
operations with mqctl acl deny.";

pub(crate) const USER_CREATE: &str = "\
Examples:
  mqctl --local mq-data user create admin --role admin
  mqctl user create billing --role reader --generate-password > billing.password
  mqctl user create oidc:ada --role operator --no-password

Without a password option, mqctl prompts for the password. The first user must be an administrator, and is created on \
a broker's machine with --local. It turns enforcement on, so the command fails while anonymous clients are \
connected, unless you choose with --auth-mode.";

pub(crate) const USER_ALTER: &str = "\
Examples:
  mqctl user alter billing --grant writer --revoke reader
  mqctl user alter billing --new-password-file billing.password
  mqctl --local mq-data user alter admin --ask-password

Changing a password ends the sessions that authenticated with the old one. An administrator who is locked out can use \
--local on a broker's machine, which requires no authentication.";

pub(crate) const ROLE: &str = "\
Examples:
  mqctl role create shop
  mqctl acl allow role:shop read,write 'topic:orders.*'
  mqctl user alter alice --grant shop

Built-in roles: reader (reads all topics, in any group), writer (writes to all topics), operator (manages topics, \
groups and brokers, but cannot read records), admin (all operations, including managing users and ACLs).";

pub(crate) const ACL: &str = "\
Examples:
  mqctl acl allow billing read topic:orders group:billing
  mqctl acl allow role:shop write 'topic:orders.*' --host 10.0.0.0/8
  mqctl acl deny '*' all topic:orders.secret

Access is denied unless a rule allows it, and deny rules take precedence. The read, write, delete and alter \
permissions imply describe. A group member needs read on the group and on its topics.";

pub(crate) const ACL_REMOVE: &str = "\
Examples:
  mqctl acl remove allow billing read topic:orders
  mqctl acl remove allow role:shop write 'topic:orders.*' --host 10.0.0.0/8
  mqctl acl remove deny '*' all topic:orders.secret --dry-run";

pub(crate) const ACL_EXPLAIN: &str = "\
Examples:
  mqctl acl list billing
  mqctl acl explain billing read topic:orders
  mqctl acl explain alice alter cluster --host 10.1.2.3 -o json

Roles granted by a token are not taken into account; list their rules with role:NAME.";

pub(crate) const QUOTA: &str = "\
Examples:
  mqctl quota set billing --bytes-out 10MiB --requests 500
  mqctl quota set '*' --bytes-in 50MiB
  mqctl quota remove billing

Each broker applies the quota separately. Requests that exceed it are throttled, not rejected.";

pub(crate) const PROFILE: &str = "\
Examples:
  mqctl profile create prod --brokers mq1,mq2,mq3 --ca certs/ca.crt --user admin --password-file certs/admin.password
  mqctl profile use prod
  mqctl --profile test topic list

Profiles are stored in ~/.config/mqctl/profiles.toml, with paths instead of secrets. The active profile is ignored \
when --brokers or MQ_BROKERS is set; a profile selected with --profile or MQ_PROFILE still applies.";

pub(crate) const CERTS: &str = "\
Examples:
  mqctl generate certs certs --brokers mq1,mq2,mq3
  mqctl generate certs certs --brokers 4=mq4 --hosts mq.example.org
  mqctl generate certs certs --clients billing --days 90

New brokers are assigned the next ids in order, unless specified as ID=HOST. Start each broker with its own \
directory: mqd --tls-dir DIR/HOST. To renew the certificates, run the same command again; brokers reload them \
automatically.";

pub(crate) const KEY: &str = "\
Examples:
  mqctl key create billing
  mqctl key create billing --id rocketmq2 --secret-file secret.txt
  mqctl key delete rocketmq2

A key has the permissions of its user. Brokers store its secret unhashed, so never import a password as a secret.";
