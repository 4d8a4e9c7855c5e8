# packages/rpm/build adds the version and the packages.
Name: codis
Release: 1
Summary: Sharded Redis with automatic failover
License: MIT

# The files are packaged as they are.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
# The example scripts and the playbooks are optional, and so are their interpreters.
%global __requires_exclude_from ^/usr/(lib|share)/codis/
# The same source produces the same files.
%global _buildhost localhost
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1
%global source_date_epoch_from_changelog 0

%description
Codis HA is a cluster of Redis servers behind proxies that fails over by itself.

%install
mkdir -p %{buildroot}
cp -al %{_topdir}/root/. %{buildroot}
