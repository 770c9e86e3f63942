-- The tables that version 0.1 creates, after a write with token 102. Every later version must
-- honor them, so never edit this file.
CREATE TABLE lkactor_fence (
  scope BLOB NOT NULL PRIMARY KEY,
  token INTEGER NOT NULL CHECK (token >= 0)) WITHOUT ROWID;
CREATE TABLE lkactor_value (
  scope BLOB NOT NULL,
  name BLOB NOT NULL,
  value BLOB NOT NULL,
  PRIMARY KEY (scope, name));
INSERT INTO lkactor_fence VALUES (CAST('exports/daily' AS BLOB), 102);
INSERT INTO lkactor_value VALUES (CAST('exports/daily' AS BLOB), CAST('total' AS BLOB), CAST('1042' AS BLOB));
