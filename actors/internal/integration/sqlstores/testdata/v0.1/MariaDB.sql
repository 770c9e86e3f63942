-- The tables that version 0.1 creates, after a write with token 102. Every later version must
-- honor them, so never edit this file.
CREATE TABLE lkactor_fence (
  scope VARBINARY(1024) NOT NULL PRIMARY KEY,
  token BIGINT NOT NULL) ENGINE = InnoDB ROW_FORMAT = DYNAMIC;
CREATE TABLE lkactor_value (
  scope VARBINARY(1024) NOT NULL,
  name VARBINARY(1024) NOT NULL,
  value LONGBLOB NOT NULL,
  PRIMARY KEY (scope, name)) ENGINE = InnoDB ROW_FORMAT = DYNAMIC;
INSERT INTO lkactor_fence VALUES ('exports/daily', 102);
INSERT INTO lkactor_value VALUES ('exports/daily', 'total', '1042');
