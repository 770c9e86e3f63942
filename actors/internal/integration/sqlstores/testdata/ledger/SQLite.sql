-- The ledger's first layout, with each kind of row. Every later version must honor it, so never
-- edit this file.
CREATE TABLE lkactor_ledger (
  job TEXT NOT NULL,
  value TEXT NOT NULL,
  done_at TEXT,
  locks TEXT,
  PRIMARY KEY (job, value)) WITHOUT ROWID;
INSERT INTO lkactor_ledger VALUES
  ('export', 'done', '2026-03-01 02:00:00', '["pool", "exports/daily"]'),
  ('export', 'any-locks', '2026-03-01 02:00:00', NULL),
  ('export', 'other-locks', '2026-03-01 02:00:00', '["exports/daily"]'),
  ('export', 'unfinished', NULL, '["exports/daily","pool"]');
