-- A cut removes a prefix of the table event. The events of the jobs, arrays and actions that
-- outlive it move here unchanged, and go with their entity. No replay reads them.
CREATE TABLE IF NOT EXISTS kept_event(
  seq     INTEGER NOT NULL,
  entity  INTEGER NOT NULL,           -- entity.no
  version INTEGER NOT NULL,
  type    TEXT NOT NULL,
  body    ANY NOT NULL,
  crc     INTEGER NOT NULL,
  UNIQUE(entity, version)
) STRICT;
