# The rules that are in force when no file is given. All but the remedies only suggest:
# entropy suggestions lists what they say, entropy suggestions accept ID has it done.
rules:
  - name: quarantine-worker
    when: kind == "worker" && channel == "outcome"
    mode: suggest
    reversible: true
    do:
      command: quarantine_worker
      entity: "{entity}"
      args: {worker_id: "{id}"}
      priority: high
      reason: "its attempts end otherwise than they normally do: {why}"
      benefit: "no further job is lost to it; its jobs go to the other workers"
  - name: retry-slow-failing-step
    when: channel in ["location", "tail"] && direction in ["slower", "heavier"] && "outcome" in channels
    mode: suggest
    reversible: true
    do:
      command: retry_step
      entity: "{entity}"
      args: {entity: "{entity}", step: "{step}", job_id: "{job}"}
      reason: "{step} is slow and fails: {why}"
      benefit: "a run that failed by chance is made good"
  - name: notify-supplier
    when: kind in ["supplier", "vendor", "partner", "feed"] && channel in ["late", "missing"] && bounded
    mode: suggest
    cooldown: 2h
    reversible: false
    do:
      command: notify_supplier
      entity: "{entity}"
      args: {supplier: "{id}", text: "{step} of {id} is {channel}: {why}"}
      reason: "{step} is {channel}: {why}"
      benefit: "somebody who can send it knows that it is waited for"
  - name: restart-late-job
    when: kind not in ["supplier", "vendor", "partner", "feed", "worker", "executor", "action", "queue"] && channel == "missing" && bounded && case_id != ""
    mode: suggest
    reversible: true
    do:
      command: restart_job
      entity: "{entity}"
      args: {job_id: "{job != '' ? job : case_id}"}
      reason: "{case_id} has not gone on from {step}: {why}"
      benefit: "a run that hangs begins anew"
  # The remedies. entropy policy set --remedies suggest makes them suggestions too. They need no
  # cooldown: each alarm is raised once, and one tenant's must not delay another's.
  - name: quarantine-failing-worker
    when: channel == "failing"
    mode: act
    cooldown: 0s
    reversible: true
    do:
      command: quarantine_for_tenant
      args: {worker_id: "{id}", tenant: "{tags.tenant}"}
      priority: high
      reason: "{why}"
      benefit: "the tenant's jobs go to other workers until this one passes a trial"
  - name: mark-slow-worker
    when: channel == "slow"
    mode: act
    cooldown: 0s
    reversible: true
    do:
      command: mark_worker_slow
      args: {worker_id: "{id}", tenant: "{tags.tenant}"}
      reason: "{why}"
      benefit: "the last jobs of a batch go to faster workers"
  - name: restart-stuck-job
    when: channel == "stuck" && tags.restart == "true"
    mode: act
    cooldown: 0s
    reversible: true
    do:
      command: restart_stuck_job
      args: {job_id: "{id}", assignment_id: "{tags.assignment}"}
      reason: "{why}"
      benefit: "it continues on another worker, from its checkpoint if it has one"
