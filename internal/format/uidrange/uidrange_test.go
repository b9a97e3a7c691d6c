package uidrange

import "testing"

func TestParse(t *testing.T) {
	for text, valid := range map[string]bool{"": true, "1000-60000": true, "65536-2147483647": true, "5000-5000": true,
		"0-5000": false, "5000": false, "6000-5000": false, "50000-70000": false, "65534-65534": false, "70000-2147483648": false, "a-b": false} {
		if r, err := Parse(text); (err == nil) != valid || valid && text != "" && r.String() != text {
			t.Errorf("Parse(%q) = %v, %v", text, r, err)
		}
	}
}

func TestCovers(t *testing.T) {
	for idMap, want := range map[string]bool{"0 0 4294967295\n": true, "0 100000 65536\n": true, "0 1000 1\n": false,
		"50000 1 10000\n0 100000 50000\n": true, "0 100000 50000\n50001 1 20000\n": false} {
		if covers(idMap, Range{40000, 59999}) != want {
			t.Errorf("covers(%q) is not %t", idMap, want)
		}
	}
}
