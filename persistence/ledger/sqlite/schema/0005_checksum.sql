-- An event from outside has no other copy, so a flipped bit in it must be found.
ALTER TABLE event ADD COLUMN crc INTEGER; -- see checksum in verify.go; NULL: an earlier format took the event in
