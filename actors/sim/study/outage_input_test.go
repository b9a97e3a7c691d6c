package study

import (
	"strings"
	"testing"
)

func TestMalformedOutageNamesItsLine(t *testing.T) {
	if _, err := ReadOutages(strings.NewReader("at,for,what\n1\"s,2s,w1\n")); err == nil || !strings.Contains(err.Error(), "line 2") {
		t.Errorf("got %v", err)
	}
}

func TestTablesWithRowLabels(t *testing.T) {
	if all, err := ReadOutages(strings.NewReader(",at,for,what\n0,1s,2s,w1\n")); err != nil || len(all) != 1 || all[0].What != "w1" {
		t.Errorf("outages: got %v, %v", all, err)
	}
	if _, err := ReadCSV(strings.NewReader(",id,submit,runtime\n0,a,0,1\n")); err == nil || !strings.Contains(err.Error(), "column 1 has no name") {
		t.Errorf("trace: got %v", err)
	}
}
