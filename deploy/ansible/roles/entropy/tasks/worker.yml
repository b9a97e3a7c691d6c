- name: Read the token for workers
  ansible.builtin.slurp: {src: /var/lib/entropy/worker.token}
  delegate_to: "{{ groups['entropy_control'] | first }}"
  register: entropy_token
  no_log: true

- name: Write the token
  ansible.builtin.copy: {content: "{{ entropy_token.content | b64decode }}", dest: /etc/entropy/worker.token, mode: "0600"}
  no_log: true

- name: Write the worker's settings
  ansible.builtin.lineinfile: # keeps the RUN_AS line of a first installation
    path: /etc/entropy/worker.env
    regexp: "^{{ item.name }}="
    line: "{{ item.name }}={{ item.value }}"
    create: true
    mode: "0644"
  loop:
    - {name: ENTROPY_SERVER, value: "https://{{ entropy_control_host }}:7600"}
    - {name: OPTIONS, value: "{{ entropy_worker_options }}"}
  notify: Restart the worker

- name: Start the worker
  ansible.builtin.service: {name: entropy-worker, state: started, enabled: true}
