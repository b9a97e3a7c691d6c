package dirid

import (
	"io/fs"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/entropy-fabric/entropy"
)

// networkTypes are the statfs(2) types of file systems that several hosts can mount.
var networkTypes = []uint32{
	unix.NFS_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC, unix.CEPH_SUPER_MAGIC, unix.AFS_FS_MAGIC, unix.AFS_SUPER_MAGIC,
	unix.V9FS_MAGIC, unix.OCFS2_SUPER_MAGIC,
	unix.FUSE_SUPER_MAGIC, // GlusterFS, JuiceFS, virtiofs and others
	0x0bd00bd0,            //nolint:misspell // Lustre
	0x47504653,            // GPFS
	0x19830326,            // BeeGFS
	0x01161970,            // GFS2
	0xaad7aaea,            // PanFS
	0x18031977,            // WekaFS
}

func identify(d *entropy.Directory) error {
	var st unix.Stat_t
	if err := unix.Stat(d.Path+"/", &st); err != nil {
		return &fs.PathError{Op: "stat", Path: d.Path, Err: err}
	}
	d.Inode, d.Device = st.Ino, st.Dev
	var x unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, d.Path, 0, unix.STATX_BTIME, &x) == nil && x.Mask&unix.STATX_BTIME != 0 {
		d.Born = x.Btime.Sec*1e9 + int64(x.Btime.Nsec)
	}
	var system unix.Statfs_t
	d.Network = unix.Statfs(d.Path, &system) == nil && slices.Contains(networkTypes, uint32(system.Type))
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // without a boot ID, the Host field is compared
	d.BootID = strings.TrimSpace(string(boot))
	return nil
}
