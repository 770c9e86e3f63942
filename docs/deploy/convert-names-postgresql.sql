-- Converts the names that a connection with the wrong character set has written. Stop the jobs
-- first. See docs/reference/ledger.md.
--
-- pgx makes such a connection by default on a LATIN1 database, for names beyond ASCII. If the old
-- connections had a client_encoding of their own, assign its name to enc.
DO $$ DECLARE enc name := getdatabaseencoding(); r record; BEGIN
  FOR r IN SELECT * FROM lkactor_ledger WHERE concat(job, value, locks) ~ '[^[:ascii:]]' LOOP BEGIN
    UPDATE lkactor_ledger SET job = convert_from(convert_to(job, enc), 'UTF8'),
      value = convert_from(convert_to(value, enc), 'UTF8'), locks = convert_from(convert_to(locks, enc), 'UTF8')
      WHERE job = r.job AND value = r.value;
  EXCEPTION
    WHEN unique_violation THEN DELETE FROM lkactor_ledger WHERE job = r.job AND value = r.value;
    WHEN character_not_in_repertoire OR untranslatable_character THEN NULL; -- correct, or does not fit the database
  END; END LOOP;
END $$;
