package childkey

import (
	"hash/crc32"

	"github.com/entropy-fabric/entropy/api/core"
)

// Sum returns the checksum that ties a reply to the key of its message.
func Sum(key string) uint32 { return crc32.ChecksumIEEE([]byte(key)) }

// CheckReply returns an error if a reply's sum is not that of a key. After a restore, the number
// of a lost message belongs to another one.
func CheckReply(sum uint32, key string) error {
	if sum == 0 || key == "" || sum == Sum(key) {
		return nil
	}
	return core.Errorf(core.CodeNotFound, "the message was lost in a restore of the control plane; send it again")
}
