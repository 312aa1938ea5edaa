# Packs a finished tree of files. scripts/release/packages.sh makes the tree and defines the macros.

# The files stay as they are, so that all packages have the same program.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none

Name: raftmq
Version: %{raftmq_version}
Release: %{raftmq_revision}
Summary: %{raftmq_summary}
License: MIT OR Apache-2.0
Packager: %{raftmq_packager}
Requires(post): coreutils, findutils, sed, /usr/sbin/useradd
Recommends: ca-certificates

%description
%{raftmq_description}

%install
cp -a "%{raftmq_tree}/." "%{buildroot}"

%post -f %{_sourcedir}/after-install.sh

%preun -f %{_sourcedir}/before-remove.sh

%postun -f %{_sourcedir}/after-remove.sh

%files
%defattr(-, root, root, -)
%dir /etc/raftmq
%dir /etc/raftmq/plugins
%config(noreplace) /etc/raftmq/node.env
%config(noreplace) /etc/raftmq/raftmq.toml
/usr/bin/raftmq
/usr/lib/systemd/system/raftmq.service
/usr/share/bash-completion/completions/raftmq
/usr/share/fish/vendor_completions.d/raftmq.fish
/usr/share/zsh/site-functions/_raftmq
/usr/share/raftmq
%doc /usr/share/doc/raftmq
%doc /usr/share/man/man1/*
