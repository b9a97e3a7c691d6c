package worker

import "testing"

func TestWithPair(t *testing.T) {
	pair := []string{"10.0.0.1:7600", "[fd00::2]:7600", "[fe80::2]:7600"}
	for servers, want := range map[string]string{
		"https://10.0.0.1:7600":                 "https://10.0.0.1:7600,https://[fd00::2]:7600",
		"https://lab-1:7600":                    "https://lab-1:7600,https://10.0.0.1:7600,https://[fd00::2]:7600",
		"http://127.0.0.1:7600":                 "http://127.0.0.1:7600",
		"https://lab-1:7600,https://lab-2:7600": "https://lab-1:7600,https://lab-2:7600",
	} {
		if got := withPair(servers, pair); got != want {
			t.Errorf("withPair(%q) = %q, want %q", servers, got, want)
		}
		if got := withPair(servers, nil); got != servers {
			t.Errorf("withPair(%q) without a pair = %q", servers, got)
		}
	}
}
