# The files are packed as they are, in a format that old releases of rpm read.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
%global _binary_payload w6.gzdio

Name: zebu
Version: @VERSION@
Release: @REVISION@
Summary: ZooKeeper-compatible coordination service that needs no JVM
License: MIT OR Apache-2.0
AutoReqProv: no
Requires: glibc >= @GLIBC@, bash, coreutils, grep, sed
Requires(post): coreutils, /usr/sbin/useradd

%description
zebu works with the clients, configuration files and data directories of
Apache ZooKeeper, alone or in an ensemble, also together with Java servers.

%install
mkdir -p "%{buildroot}"
cp -a "%{_topdir}/files/." "%{buildroot}"

%post
/usr/lib/zebu/libexec/prepare || exit 1
/usr/lib/zebu/libexec/check-systemd || :
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || :
  systemctl try-restart zebu.service zebu-backup.service || :
fi

%preun
if [ "$1" = 0 ] && command -v systemctl >/dev/null; then
  systemctl --no-reload disable zebu-backup.service zebu.service || :
  [ ! -d /run/systemd/system ] || systemctl stop zebu-backup.service zebu.service || :
fi

%postun
[ ! -d /run/systemd/system ] || systemctl daemon-reload || :

%files
%defattr(-,root,root,-)
%config(noreplace) /etc/default/*
/usr/bin/*
/usr/lib/systemd/system/*
/usr/lib/systemd/system-generators/*
/usr/lib/zebu
/usr/share/bash-completion/completions/*
/usr/share/doc/zebu
/usr/share/fish/vendor_completions.d/*
/usr/share/man/man1/*
/usr/share/zebu
/usr/share/zsh/site-functions/*
