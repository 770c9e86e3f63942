-- Fencing tokens for PostgreSQL 14 or later. See docs/guides/fencing.md.
--
-- A job begins each transaction by presenting its scope (usually the name of its lock) and token:
--
--   SELECT lkactor_fence('exports/daily', 7);
--
-- A table with this trigger refuses writes from transactions that have not done so:
--
--   CREATE TRIGGER fence BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON export
--     EXECUTE FUNCTION lkactor_require_fence('exports/daily');
--
-- INSTALLATION
--
-- This file creates the token table lkactor_fence unless it exists, a trigger on that table, and
-- three functions that run with the privileges of their caller. It needs no superuser. You can run
-- it again, and the tokens are kept.
--
-- Run it as the owner of the token table, with the same search_path as the jobs. With another path,
-- it may create a second, empty table, so check the notice that names the table.
--
-- Jobs wait until the installation commits, so give it a migration of its own. If a job keeps a
-- transaction open for a second, the installation fails with a lock timeout. Run it again later.
--
-- LIMITS
--
-- * The trigger stops mistakes, not attackers, who can forge the setting lkactor.scopes.
--   With session_replication_role = replica, PostgreSQL skips the trigger.
-- * A statement fires only the trigger of the table that it names. Attach the trigger to a
--   partitioned table and to each of its partitions. Only a trigger FOR EACH ROW is inherited by
--   new partitions.
-- * A cascade from another table counts as a write, even if it changes no row. To check only real
--   changes, attach the trigger FOR EACH ROW, and add a second trigger for TRUNCATE.
-- * If other programs write to the table too, add WHEN (session_user = 'job') before EXECUTE, with
--   the login role of the job. Do not use current_user, which changes during a cascade.
-- * With a prefix, every matching scope may write every row.
-- * The database cannot tell whether a token belongs to a shared lock. Write only under an
--   exclusive lock or a semaphore.
-- * A job with several scopes must fence them in byte order, or jobs can deadlock. The cost
--   grows with the square of their number, so keep to about 1,000 in one transaction.
--   For the same reason, disable the trigger lkactor_note_scope while you load tokens in bulk.
-- * Run pg_restore --data-only with --disable-triggers, as a superuser.
--
-- The file is one statement without placeholder characters, so that any driver can send it.
DO $install$
DECLARE
  original_search_path  text := current_setting('search_path');
  original_lock_timeout text := current_setting('lock_timeout');
  outcome               text := 'using the existing';
  token_schema          text;
BEGIN
  -- Concurrent installations take turns. The Go and Python packages use the same advisory lock.
  PERFORM pg_advisory_xact_lock(7811887370228231493);

  -- While CREATE TRIGGER waits for an open transaction, the jobs of all scopes queue behind it.
  SET LOCAL lock_timeout = '1s';

  -- The table holds the highest accepted token of each scope. IF NOT EXISTS alone would search only
  -- the first schema in the path.
  IF to_regclass('lkactor_fence') IS NULL THEN
    CREATE TABLE IF NOT EXISTS lkactor_fence (
      scope bytea PRIMARY KEY,
      token bigint NOT NULL CHECK (token >= 0)
    );
    outcome := 'created the';
  END IF;

  -- The functions go into the schema of the table. The function lkactor_fence keeps this path, so
  -- that no other table of the same name, not even a temporary table, can take its place.
  token_schema := (pg_identify_object('pg_class'::regclass, to_regclass('lkactor_fence'), 0)).schema;
  PERFORM set_config('search_path', token_schema || ', pg_temp', true);

  -- lkactor_fence records the token, and locks the row of the scope until the transaction ends. It
  -- raises LK001 if the token is stale, and 22023 if an argument is invalid. It must not be STRICT,
  -- because a null argument would then skip the check.
  CREATE OR REPLACE FUNCTION lkactor_fence(scope text, token bigint) RETURNS void
  LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
  #variable_conflict use_column
  DECLARE
    max_token CONSTANT bigint := 4611686018427387904; -- 2^62
    scope_bytes bytea := convert_to(scope, 'UTF8');
    presented   bigint := token;
    accepted    bigint;
  BEGIN
    IF scope IS NULL OR length(scope_bytes) NOT BETWEEN 1 AND 1024 THEN
      RAISE invalid_parameter_value USING MESSAGE = 'the scope must have 1 to 1024 bytes';
    END IF;
    IF presented IS NULL OR presented NOT BETWEEN 1 AND max_token THEN
      RAISE invalid_parameter_value USING MESSAGE = 'the token must be between 1 and 2^62';
    END IF;

    -- The row is written even for an equal token, which fires lkactor_note_scope.
    INSERT INTO lkactor_fence AS stored (scope, token) VALUES (scope_bytes, presented)
      ON CONFLICT (scope) DO UPDATE SET token = GREATEST(stored.token, excluded.token)
      RETURNING stored.token INTO accepted;

    IF presented < accepted THEN
      RAISE SQLSTATE 'LK001' USING
        MESSAGE = concat('stale token ', presented, ': the store has accepted token ', accepted,
                         ' for ', quote_literal(scope));
    END IF;
  END $$;

  -- lkactor_note_scope adds a scope to the setting lkactor.scopes when its row is written. It is a
  -- trigger because the Go and Python packages write that row directly. The setting is local to the
  -- transaction, so a commit or a rollback removes the entry together with the lock on the row.
  --
  -- A scope may contain any character, so entries are in hex. The scopes a and bc give <61><6263>.
  CREATE OR REPLACE FUNCTION lkactor_note_scope() RETURNS trigger LANGUAGE plpgsql AS $$
  DECLARE
    fenced text := coalesce(current_setting('lkactor.scopes', true), '');
    entry  text := '<' || encode(NEW.scope, 'hex') || '>';
  BEGIN
    IF strpos(fenced, entry) = 0 THEN
      PERFORM set_config('lkactor.scopes', fenced || entry, true);
    END IF;
    RETURN NULL;
  END $$;

  CREATE OR REPLACE TRIGGER lkactor_note_scope AFTER INSERT OR UPDATE ON lkactor_fence
    FOR EACH ROW EXECUTE FUNCTION lkactor_note_scope();

  -- lkactor_require_fence raises LK002 unless lkactor.scopes has a scope that matches its argument,
  -- which is a scope, or a prefix followed by *. It works for each statement or for each row.
  CREATE OR REPLACE FUNCTION lkactor_require_fence() RETURNS trigger LANGUAGE plpgsql AS $$
  DECLARE
    fenced  text := coalesce(current_setting('lkactor.scopes', true), '');
    pattern text := TG_ARGV[0];
    wanted  text; -- a whole entry, or the start of an entry
  BEGIN
    IF TG_NARGS <> 1 THEN
      RAISE SQLSTATE 'LK002' USING
        MESSAGE = concat('trigger ', TG_NAME, ' on ', TG_TABLE_NAME, ' needs exactly one argument'),
        HINT = 'Pass lkactor_require_fence a scope, or a prefix followed by *.';
    END IF;

    IF right(pattern, 1) = '*' THEN
      wanted := '<' || encode(convert_to(left(pattern, -1), 'UTF8'), 'hex');
    ELSE
      wanted := '<' || encode(convert_to(pattern, 'UTF8'), 'hex') || '>';
    END IF;
    IF strpos(fenced, wanted) = 0 THEN
      RAISE SQLSTATE 'LK002' USING
        MESSAGE = concat(TG_OP, ' on ', TG_TABLE_NAME, ' in a transaction that is not fenced for ',
                         quote_literal(pattern)),
        HINT = 'Run SELECT lkactor_fence(scope, token) with that scope first, in this transaction. '
               'Run it again after each commit or rollback.';
    END IF;

    -- A trigger for each row must return the row, or PostgreSQL silently skips the write.
    IF TG_OP = 'DELETE' THEN
      RETURN OLD;
    END IF;
    RETURN NEW;
  END $$;

  -- A migration may continue in this transaction.
  PERFORM set_config('search_path', original_search_path, true);
  PERFORM set_config('lock_timeout', original_lock_timeout, true);
  RAISE NOTICE USING MESSAGE = concat(outcome, ' token table ', token_schema, '.lkactor_fence');
END $install$;
