package jobs_test

import (
	"reflect"
	"strings"
	"testing"

	"github.com/entropy-fabric/entropy/api/jobs"
)

func TestParseArrayLists(t *testing.T) {
	for text, want := range map[string]jobs.ArraySpec{
		"7":                       {First: 7, Last: 7},
		"0-99":                    {Last: 99},
		"1-10%2":                  {First: 1, Last: 10, MaxRunning: 2},
		"1-500000%8":              {First: 1, Last: 500000, MaxRunning: 8},
		"3,7,9":                   {Indices: []int{3, 7, 9}},
		"9, 3,7,3":                {Indices: []int{3, 7, 9}},
		"1-3,8%1":                 {Indices: []int{1, 2, 3, 8}, MaxRunning: 1},
		"0-25:10":                 {Indices: []int{0, 10, 20}},
		"5-9:9223372036854775807": {Indices: []int{5}},
	} {
		if got, err := jobs.ParseArray(text); err != nil || !reflect.DeepEqual(*got, want) {
			t.Errorf("%q: got %+v, %v; want %+v", text, got, err, want)
		}
	}
	for text, want := range map[string]string{
		"": "not an index", "3,": "not an index", "-1": "not an index", "1-2-3": "not an index", "4:2": "not an index", "1-9:0": "not an index",
		"1-10%": "at least 1", "1-10%0": "at least 1", "1-10%2%3": "at least 1",
		"9-3": "9-3", "1,9-3": "9-3", "1,1000000000": "999999999", "1,5-900000000": "more than 10000",
	} {
		if _, err := jobs.ParseArray(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want an error with %q", text, err, want)
		}
	}
}
