-- The ledger's first layout, with each kind of row. Every later version must honor it, so never
-- edit this file.
CREATE TABLE lkactor_ledger (
  job text COLLATE "C",
  value text COLLATE "C",
  done_at timestamptz,
  locks text,
  PRIMARY KEY (job, value));
INSERT INTO lkactor_ledger VALUES
  ('export', 'done', '2026-03-01 02:00:00', '["pool", "exports/daily"]'),
  ('export', 'any-locks', '2026-03-01 02:00:00', NULL),
  ('export', 'other-locks', '2026-03-01 02:00:00', '["exports/daily"]'),
  ('export', 'unfinished', NULL, '["exports/daily","pool"]');
