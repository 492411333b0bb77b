# build.py has prepared the files, so rpmbuild must not strip, compile or inspect them.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
%global _binary_payload w6.zstdio
%global _binary_filedigest_algorithm 8
%global _buildhost localhost

Name: peercron
Version: ${version}
Release: ${revision}
Summary: cron that outlives its machines
License: Apache-2.0
Packager: ${maintainer}
AutoReqProv: no
Requires: glibc >= ${glibc}, libgcc, ca-certificates, shadow-utils, coreutils, findutils, grep

%description
${summary}.

This package has its own Python. It starts nothing: `peercron service install` sets up a member or a worker.

%install
cp -al "${root}/." "%{buildroot}"

# During %%post, the folder still has the files that only the old build had.
%posttrans
/usr/lib/peercron/hooks activate

%preun
if [ "$1" = 0 ]; then /usr/lib/peercron/hooks deactivate; fi

%files
%defattr(-,root,root,-)
/usr/bin/peercron
/usr/lib/peercron
/usr/lib/systemd/system/peercron-prune.service
/usr/lib/systemd/system/multi-user.target.wants/peercron-prune.service
/usr/share/bash-completion/completions/peercron
/usr/share/fish/vendor_completions.d/peercron.fish
/usr/share/zsh/site-functions/_peercron
%doc /usr/share/man/man1/peercron.1.gz
%license /usr/share/doc/peercron
