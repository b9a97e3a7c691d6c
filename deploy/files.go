package deploy

import "embed"

// Files holds the systemd units and configuration files of the Linux packages, so that the "entropy service" command
// installs the same ones.
//
//go:embed systemd/*.service package/*.env package/*.conf
var Files embed.FS
