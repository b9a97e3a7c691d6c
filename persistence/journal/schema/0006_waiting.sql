-- A start counts the waiting jobs of each tenant, and finds those that wait again, without
-- reading the rows of the whole queue.
CREATE INDEX job_waiting ON job(tenant)
  WHERE tenant <> 'default' AND state IN ('scheduled', 'pending', 'lost', 'retrying');
CREATE INDEX job_again ON job(ordinal)
  WHERE version > 1 AND finished_ms IS NULL AND state <> 'assigned' AND state <> 'running';
