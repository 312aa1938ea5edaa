-- A repeat has the id of its first copy, so the primary key keeps it out.
CREATE TABLE readings (
    id text PRIMARY KEY,
    time timestamptz NOT NULL,
    topic text NOT NULL,
    reading jsonb
);
