# Debezium's change events as JSON: with or without a schema, bare or as kcat -J prints them.
rules:
  - name: debezium
    decode: debezium
    match: {op: "c|u|d|r|t|m"}
    id: "{change_id}"
    event_type: "{table}.{op}"
    entity_id: "{table}:{key}"
    ts: time
    source: "{source.name|source.connector|'debezium'}"
    tags: {step: "{op}"}
    attrs: {after: after, before: before, update: updateDescription, patch: patch, message: message, db: source.db, schema: source.schema, key_from: key_from, kafka: kafka}
  - name: debezium-bookkeeping
    decode: debezium
    match: {op: "tombstone|heartbeat|transaction|schema"}
    discard: true
