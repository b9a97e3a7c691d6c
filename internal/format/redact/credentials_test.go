package redact

import (
	"strings"
	"testing"
)

func TestCredentials(t *testing.T) {
	slashed := "/" + strings.Repeat("aB3", 13)
	for variable, want := range map[string]string{
		"GH_PAT=made-up":                       "made-up",
		"SMTP_PASS_2=made-up":                  "made-up",
		"MYSQL_PWD=made-up":                    "made-up",
		"api_key_prod=made-up":                 "made-up",
		"PGPASSWORD=root":                      "root",
		"AWS_SECRET_ACCESS_KEY=" + slashed:     slashed,
		"DATABASE_URL=pg://ann:m@de-up@db/x":   "m@de-up|pg://ann:m@de-up@db/x",
		"DSN=host=db password=made-up ssl=yes": "made-up|host=db password=made-up ssl=yes",
		"DATABASE_URL=pg://ann@db:5432/x":      "",
		"SSH_KEY=/home/ann/.ssh/id":            "",
		"TOKENIZERS_PARALLELISM=disabled":      "",
		"MAX_TOKENS=4096":                      "",
		"USE_TOKEN=False":                      "",
		"PYTHONPATH=src/lib":                   "",
		"LOG_PATTERN=made-up":                  "",
	} {
		name, value, _ := strings.Cut(variable, "=")
		if got := strings.Join(Credentials(name, value), "|"); got != want {
			t.Errorf("%s: got %q, want %q", variable, got, want)
		}
	}
}
