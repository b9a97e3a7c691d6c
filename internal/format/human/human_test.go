package human

import "testing"

func TestFormats(t *testing.T) {
	for _, c := range [][2]string{
		{Count(0, "file"), "0 files"}, {Count(int64(1), "file"), "1 file"},
		{Size(1023), "1023 B"}, {Size(1536 << 10), "1.5 MiB"},
		{Some([]string{"a", "b"}, 2), "a, b"}, {Some([]string{"a", "b", "c"}, 2), "a, b and 1 more"},
		{Cut("aä", 3), "aä"}, {Cut("aä", 2), "a"}, {Ellipsis("aäbcd", 6), "aäbcd"}, {Ellipsis("aäbcd", 5), "a..."},
	} {
		if c[0] != c[1] {
			t.Errorf("got %q, want %q", c[0], c[1])
		}
	}
}
