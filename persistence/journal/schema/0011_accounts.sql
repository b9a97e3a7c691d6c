-- No table changes. The journal may now hold events, such as account.allotted, that earlier
-- releases would take for damage, so they must not open it.
SELECT 1;
