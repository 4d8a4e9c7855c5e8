# Installs the CA and the certificate of this host in `tls_folder`, for the group `tls_group`.
- name: Install the certificates
  when: codis_tls_has_files | bool
  block:
    - name: Create the folder
      ansible.builtin.file: {path: "{{ tls_folder }}", state: directory, mode: "0755"}

    - name: Write the CA, and the key with the certificate
      ansible.builtin.copy:
        dest: "{{ tls_folder }}/{{ tls_file }}"
        content: "{{ codis_tls_ca_text if tls_file == 'ca.pem' else codis_tls_pem_text }}"
        owner: root
        group: "{{ tls_group }}"
        mode: "{{ '0644' if tls_file == 'ca.pem' else '0640' }}"
      diff: false
      loop: [ca.pem, host.pem]
      loop_control: {loop_var: tls_file}
      register: tls_files
