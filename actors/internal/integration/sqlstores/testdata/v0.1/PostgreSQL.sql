-- The tables that version 0.1 creates, after a write with token 102. Every later version must
-- honor them, so never edit this file.
CREATE TABLE lkactor_fence (
  scope bytea PRIMARY KEY,
  token bigint NOT NULL CHECK (token >= 0));
CREATE TABLE lkactor_value (
  scope bytea NOT NULL,
  name bytea NOT NULL,
  value bytea NOT NULL,
  PRIMARY KEY (scope, name));
INSERT INTO lkactor_fence VALUES ('exports/daily', 102);
INSERT INTO lkactor_value VALUES ('exports/daily', 'total', '1042');
