-- Job numbers. A job or array that was submitted before this format has none.
CREATE TABLE job_number(
  number INTEGER PRIMARY KEY,
  entity INTEGER NOT NULL             -- entity.no of the job or array
) STRICT;
-- meta also gets the key number_floor: no number up to it may be given out, although
-- job_number no longer has it (retention) or never had it (restore, promotion).
