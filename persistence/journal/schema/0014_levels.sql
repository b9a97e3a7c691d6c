-- Workers no longer have a label for each feature, so demands must not require one; see JobSpec.required. A field of the
-- demand now marks an actor. The spec is only asked for that, because it lacks the job's edits. A damaged demand stays as it is.
UPDATE job SET demand = json_set(demand, '$.actor', json('true'))
WHERE iif(instr(demand, '"actors":"yes"') AND json_valid(demand), (
  SELECT iif(json_valid(spec), spec ->> 'actor', 1) FROM (
    SELECT iif(s.spec >= '@' AND s.spec < 'A', expand(s.spec), s.spec) AS spec FROM job_spec s WHERE s.ordinal = job.ordinal)), 0);

-- A batch job with a project needs level 2; see JobSpec.level. The labels stay sorted, and keep their escapes.
UPDATE job SET demand = json_set(demand, '$.require', json((
  SELECT json_group_object(key, labels -> fullkey ORDER BY key)
  FROM (SELECT json_set(demand -> 'require', '$."entropy.level"', '2') AS labels), json_each(labels))))
WHERE iif(instr(demand, '"entropy.batch":"yes"') AND json_valid(demand), (
  SELECT iif(json_valid(spec), spec -> 'batch' IS NOT NULL AND spec -> 'project' IS NOT NULL, 0) FROM (
    SELECT iif(s.spec >= '@' AND s.spec < 'A', expand(s.spec), s.spec) AS spec FROM job_spec s WHERE s.ordinal = job.ordinal)), 0);

WITH changed AS (
  SELECT ordinal, demand AS old, json_remove(demand, '$.require.actors', '$.require.console', '$.require.nodes', '$.require.secrets',
    '$.require.signals', '$.require.trees', '$.require."entropy.batch"', '$.require."entropy.here"', '$.require."entropy.pools"',
    '$.require."entropy.reuse"') AS new
  FROM job WHERE demand LIKE '{"require":%' AND json_valid(demand)
)
UPDATE job SET demand = iif(new = '{"require":{}}', '', replace(new, '{"require":{},', '{'))
FROM changed WHERE changed.ordinal = job.ordinal AND new != old;

-- The directory in which a job was submitted to start, followed by a slash, or ''; see Job.SubmittedDir.
ALTER TABLE job ADD COLUMN dir TEXT NOT NULL DEFAULT '';
INSERT OR REPLACE INTO meta(k, v) SELECT 'dirs_after', '0' WHERE EXISTS (SELECT 1 FROM job); -- see backfillDirs
