-- Workers no longer have a label for each feature, so a demand requires only what its spec does; see JobSpec.required. A
-- field of the demand now marks an actor. A damaged row stays as it is.
WITH feature(label) AS (
  VALUES ('actors'), ('console'), ('nodes'), ('secrets'), ('signals'), ('trees'), ('entropy.batch'), ('entropy.here'), ('entropy.pools'), ('entropy.reuse')
), labeled AS (
  SELECT ordinal, j.demand, iif(s.spec >= '@' AND s.spec < 'A', expand(s.spec), s.spec) AS spec FROM job j CROSS JOIN job_spec s USING (ordinal)
  WHERE j.demand LIKE '{"require":%' AND EXISTS (SELECT 1 FROM feature WHERE instr(j.demand, '"' || label || '":"yes"'))
  LIMIT -1 OFFSET 0 -- so that each spec is expanded once
), stated AS (
  SELECT ordinal, demand, spec ->> 'actor' AS actor, nullif(
    iif(spec ->> 'console' IS NOT NULL AND spec ->> '$.require.console' = 'yes', json_remove(spec -> 'require', '$.console'), spec -> 'require'), '{}') AS require
  FROM labeled WHERE json_valid(spec) AND json_valid(demand)
)
UPDATE job SET demand = ifnull(nullif(json_patch(
  iif(require IS NULL, json_remove(stated.demand, '$.require'), json_replace(stated.demand, '$.require', json(require))),
  iif(actor, '{"actor":true}', '{}')), '{}'), '')
FROM stated WHERE stated.ordinal = job.ordinal;
