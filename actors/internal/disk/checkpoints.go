package disk

import "github.com/entropy-fabric/entropy"

// jobCheckpoints is the disk usage of one job's checkpoints.
type jobCheckpoints struct {
	files map[uint64]int64 // sizes by inode
	other int64            // bytes not listed in the map above, such as uploads in progress
}

// measureCheckpoints returns the size of a job's checkpoints, and updates the tenant's usage c. A file that several
// jobs share counts only once in c.
func (s *Service) measureCheckpoints(c *usage, id entropy.JobID) (size int64, err error) {
	var now jobCheckpoints
	if now.files, err = s.cfg.Store.CheckpointFiles(id); err != nil {
		return 0, err
	}
	for inode, n := range c.checkpoints[id].files {
		if c.links[link{inode, n}]--; c.links[link{inode, n}] == 0 {
			delete(c.links, link{inode, n})
			c.Checkpoints -= n
		}
	}
	for inode, n := range now.files {
		if c.links[link{inode, n}]++; c.links[link{inode, n}] == 1 {
			c.Checkpoints += n
		}
		size += n
	}
	c.Checkpoints -= c.checkpoints[id].other
	if c.checkpoints[id] = now; size == 0 {
		delete(c.checkpoints, id)
	}
	return size, nil
}

// link identifies a file. The size is part of it because inodes are reused.
type link struct {
	inode uint64
	size  int64
}

// addCheckpoint counts a part that is about to be stored.
func (c *usage) addCheckpoint(id entropy.JobID, size int64) {
	c.checkpoints[id] = jobCheckpoints{c.checkpoints[id].files, c.checkpoints[id].other + size}
	c.Checkpoints += size
}
