//! The examples below the help texts of the commands about access.

pub(crate) const AUTH: &str = "\
Examples:
  mqctl auth status
  mqctl auth enforce
  mqctl --local mq-data auth observe

A cluster is open until its first user is created. Then it observes: nothing is refused, and each broker's audit log \
says who would be. Enforce when that stays quiet.";

pub(crate) const USER: &str = "\
Examples:
  mqctl user create billing --role reader --generate-password
  mqctl user list
  mqctl user delete billing --dry-run

Tokens log in without a user. To shut out the holder of one, create its user, and deny it all with mqctl acl deny.";

pub(crate) const USER_CREATE: &str = "\
Examples:
  mqctl --local mq-data user create admin --role admin
  mqctl user create billing --role reader --generate-password > billing.password
  mqctl user create oidc:ada --role operator --no-password

Without an option for the password, it is asked for. The first user must be an administrator, and is created on a \
broker's machine, with --local.";

pub(crate) const USER_ALTER: &str = "\
Examples:
  mqctl user alter billing --grant writer --revoke reader
  mqctl user alter billing --new-password-file billing.password
  mqctl --local mq-data user alter admin --ask-password

A new password ends the sessions that began with the old one. --local works on a broker's machine without a login, \
for an administrator who is locked out.";

pub(crate) const ROLE: &str = "\
Examples:
  mqctl role create shop
  mqctl acl allow role:shop read,write 'topic:orders.*'
  mqctl user alter alice --grant shop

Built in: reader (reads all topics, in any group), writer (writes to all topics), operator (manages topics, groups and \
brokers, but sees no records), admin (everything, and users and rules).";

pub(crate) const ACL: &str = "\
Examples:
  mqctl acl allow billing read topic:orders group:billing
  mqctl acl allow role:shop write 'topic:orders.*' --host 10.0.0.0/8
  mqctl acl deny '*' all topic:orders.secret

Nothing is allowed without a rule, and a rule that denies wins. Whoever may read, write, delete or alter something may \
also describe it. A member of a group needs read on the group and on its topics.";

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

Roles that a token brings along are not known here; list them with role:NAME.";

pub(crate) const QUOTA: &str = "\
Examples:
  mqctl quota set billing --bytes-out 10MiB --requests 500
  mqctl quota set '*' --bytes-in 50MiB
  mqctl quota remove billing

A quota counts on each broker by itself. A user that exceeds it is slowed down, not refused.";

pub(crate) const PROFILE: &str = "\
Examples:
  mqctl profile create prod --brokers mq1,mq2,mq3 --ca certs/ca.crt --user admin --password-file certs/admin.password
  mqctl profile use prod
  mqctl --profile test topic list

Profiles are kept in ~/.config/mqctl/profiles.toml, with paths instead of secrets. The profile in use does not count \
when --brokers or MQ_BROKERS names brokers; one that --profile or MQ_PROFILE names does.";

pub(crate) const CERTS: &str = "\
Examples:
  mqctl generate certs certs --brokers mq1,mq2,mq3
  mqctl generate certs certs --brokers 4=mq4 --hosts mq.example.org
  mqctl generate certs certs --clients billing --days 90

New brokers get the next ids in their order, unless one is written ID=HOST. Give each its own directory, as mqd \
--tls-dir DIR/HOST. Run the same command again to renew; brokers reload their files by themselves.";

pub(crate) const KEY: &str = "\
Examples:
  mqctl key create billing
  mqctl key create billing --id rocketmq2 --secret-file secret.txt
  mqctl key delete rocketmq2

A key has the rights of its user. Brokers store its secret as it is, so never import a password.";
