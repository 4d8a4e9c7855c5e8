# Variables belong beside your inventory, for instance in inventory/group_vars/all.yml. Values in this
# file override those. roles/codis/defaults/main.yml describes each variable and its default.
