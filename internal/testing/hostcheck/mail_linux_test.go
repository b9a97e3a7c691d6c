package hostcheck

import (
	"os"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/internal/testing/testbed"
	"github.com/entropy-fabric/entropy/internal/testing/testenv"
)

// postfixSetup configures a strict Postfix that delivers only to a local file. Port 587 requires STARTTLS, with a private certificate.
const postfixSetup = `chmod 755 .; mkdir -m 755 postfix postfix/etc postfix/queue; mkdir -m 777 inbox
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=mail -addext subjectAltName=IP:127.0.0.1 -keyout postfix/key.pem -out cert.pem
cat > postfix/etc/main.cf <<END
compatibility_level = 3.6
queue_directory = $PWD/postfix/queue
data_directory = $PWD/postfix/data
myhostname = mail.example.org
mydestination =
alias_maps =
inet_interfaces = 127.0.0.1
inet_protocols = ipv4
default_transport = error
smtpd_peername_lookup = no
smtpd_helo_restrictions = reject_invalid_helo_hostname, reject_non_fqdn_helo_hostname
smtpd_sender_restrictions = check_sender_access inline:{banned@example.org=REJECT}
smtpd_tls_chain_files = $PWD/postfix/key.pem, $PWD/cert.pem
virtual_mailbox_domains = example.org
virtual_mailbox_base = $PWD/inbox
virtual_mailbox_maps = inline:{plain@example.org=plain, secure@example.org=secure}
virtual_uid_maps = static:65534
virtual_gid_maps = static:65534
END
cat > postfix/etc/master.cf <<END
25       inet n - n - - smtpd
587      inet n - n - - smtpd -o smtpd_tls_security_level=encrypt
cleanup  unix n - n - 0 cleanup
qmgr     unix n - n 1 1 qmgr
tlsmgr   unix - - n - 1 tlsmgr
rewrite  unix - - n - - trivial-rewrite
proxymap unix - - n - - proxymap
anvil    unix - - n - 1 anvil
virtual  unix - n n - - virtual
END
touch -d '1 minute ago' postfix/etc/*
cat > targets.yaml <<END
notify:
  private: true
  timeout: 5m
  ca: $PWD/cert.pem
  targets:
    plain:  {kind: email, server: "127.0.0.1:25", from: entropy@example.org, to: [plain@example.org]}
    secure: {kind: email, server: "127.0.0.1:587", from: entropy@example.org, to: [secure@example.org]}
    banned: {kind: email, server: "127.0.0.1:25", from: banned@example.org, to: [plain@example.org]}
END
/usr/sbin/postfix -c $PWD/postfix/etc start </dev/null >/dev/null 2>&1
chown 65534 .`

func TestMailThroughPostfix(t *testing.T) {
	testenv.Release(t, "services")
	testenv.Program(t, "postfix", "/usr/sbin/postfix")
	t.Parallel()
	host := testbed.New(t).AddHost("head")
	host.Sh(postfixSetup)
	user := host.As(testbed.Nobody)
	user.Up("--executors targets.yaml --container-runtime none")
	user.Sh(`for to in secure banned; do entropy submit --name train --notify $to -- echo accuracy 0.93; done
		for i in $(seq 20); do entropy submit --hold --name burst --notify plain -- true; done; entropy cancel --name burst --yes`)
	user.Until("grep '^Subject: Job 1 (train) succeeded' inbox/secure && grep 'with ESMTPS' inbox/secure && grep 'accuracy 0.93' inbox/secure")
	user.Until("test $(grep '^More: entropy job ' inbox/plain | sort -u | wc -l) = 20")
	user.Sh("grep -E '^Subject: [0-9]+ jobs: [0-9]+ canceled' inbox/plain")
	user.Until("entropy actions ls -o json | grep 'Sender address rejected'")
}

// The control plane must accept every example configuration of notification targets in the manual.
func TestTheManualsTargetsAreAccepted(t *testing.T) {
	testenv.Integration(t)
	t.Parallel()
	page, err := os.ReadFile("../../../docs/jobs/notifications.md")
	must(t, err)
	for _, block := range strings.Split(string(page), "```yaml\n")[1:] {
		bed := testbed.New(t)
		settings, _, _ := strings.Cut(block, "```")
		must(t, os.WriteFile(bed.Dir+"/targets.yaml", []byte(strings.ReplaceAll(settings, "alarms: true", "alarms: false")), 0o600))
		bed.Control("--executors targets.yaml").Kill()
	}
}
