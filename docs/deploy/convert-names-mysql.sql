-- Converts the names that a connection with the wrong character set has written. Stop the jobs
-- first. See docs/reference/ledger.md.
--
-- This statement is for connections that used utf16. Convert the text in lkactor_ledger and
-- lkactor_value with the same expression.
INSERT INTO lkactor_fence SELECT * FROM (SELECT CONVERT(CONVERT(scope USING utf16) USING utf8mb4) AS s, token AS t
  FROM lkactor_fence WHERE INSTR(scope, X'00') > 0) old ON DUPLICATE KEY UPDATE token = GREATEST(token, t);
