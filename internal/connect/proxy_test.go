package connect

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
)

func TestProxyIsAnOptIn(t *testing.T) {
	for _, c := range []struct{ use, proxy, not, want string }{
		{"", "http://p:1", "", "direct"},
		{"false", "http://p:1", "", "direct"},
		{"true", "p:1", "", "http://p:1"},
		{"1", "socks5://p:1", "other", "socks5://p:1"},
		{"true", "http://p:1", ".example", "direct"},
		{"true", "", "", "neither HTTPS_PROXY"},
		{"true", "https://u:secret@p:1", "", "is not the URL"},
		{"maybe", "http://p:1", "", "true or false"},
	} {
		env := map[string]string{"ENTROPY_USE_PROXY": c.use, "https_proxy": c.proxy, "NO_PROXY": c.not}
		choose, err := (&Finder{Env: func(name string) string { return env[name] }}).Proxy()
		var u *url.URL
		if choose != nil {
			u, err = choose(&http.Request{URL: &url.URL{Scheme: "https", Host: "lab.example:7600"}})
		}
		got := "direct"
		if err != nil {
			got = err.Error()
		} else if u != nil {
			got = u.String()
		}
		if !strings.Contains(got, c.want) || strings.Contains(got, "secret") {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
