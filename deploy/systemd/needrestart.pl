# Written by `peercron service install`, as /etc/needrestart/conf.d/peercron.conf. An upgrade replaces it.
#
# Jobs and their mails run in instances of units such as peercron-guardian@.service, so a restart would end them. They need
# none: needrestart restarts the node, which starts new instances, and the old ones end with their last job.
push @{$nrconf{blacklist_rc}}, qr(^peercron-.+\@);
# This holds even if a later file replaces that list.
$nrconf{override_rc}{qr(^peercron-.+\@)} = 0;
