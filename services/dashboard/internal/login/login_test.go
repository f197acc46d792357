package login

import (
	"encoding/base64"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

const writeToken, readToken = "token for writing", "token for reading"

func logIn(t *testing.T, a *Authority, secret string, want Role) string {
	t.Helper()
	id, _, err := a.Login(secret)
	if err != nil {
		t.Fatal(err)
	}
	if s, err := a.Session(id); err != nil || s.Role != want {
		t.Fatalf("the session is %+v, %v; want the role %s", s, err, want)
	}
	return id
}

func refused(t *testing.T, a *Authority, secret string, want error) {
	t.Helper()
	if _, _, err := a.Login(secret); !errors.Is(err, want) {
		t.Errorf("login with %q: got %v, want %v", secret, err, want)
	}
}

func TestACodeLogsInOnceInItsRole(t *testing.T) {
	t.Parallel()
	a := New(writeToken, readToken)
	for token, role := range map[string]Role{writeToken: Write, readToken: Read} {
		code := NewCode(token)
		id := logIn(t, a, code, role)
		refused(t, a, code, ErrCodeUsed)
		refused(t, a, code[:8]+"\n"+code[8:], ErrCodeUsed) // Base64 ignores line breaks.
		if _, err := a.RoleOf(code); err == nil {
			t.Error("a code works as a token")
		}
		a.Logout(id)
		if _, err := a.Session(id); !errors.Is(err, ErrNoSession) {
			t.Errorf("after the logout: %v", err)
		}
		logIn(t, a, token, role)
	}
}

func TestChangedAndForeignCodesAreRefused(t *testing.T) {
	t.Parallel()
	a := New(writeToken, readToken)
	code, err := base64.RawURLEncoding.DecodeString(NewCode(writeToken))
	if err != nil {
		t.Fatal(err)
	}
	for i := range code {
		refused(t, a, base64.RawURLEncoding.EncodeToString(code[:i]), ErrWrongSecret)
		code[i] ^= 1
		refused(t, a, base64.RawURLEncoding.EncodeToString(code), ErrWrongSecret)
		code[i] ^= 1
	}
	refused(t, a, NewCode("the token of another dashboard"), ErrWrongSecret)
}

func TestCodesAndSessionsExpire(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := New(writeToken, readToken)
		early, late := NewCode(writeToken), NewCode(writeToken)
		time.Sleep(CodeLifetime - time.Second)
		id := logIn(t, a, early, Write)
		time.Sleep(time.Second)
		refused(t, a, late, ErrCodeExpired)
		time.Sleep(SessionLifetime - time.Second)
		if _, err := a.Session(id); !errors.Is(err, ErrNoSession) {
			t.Errorf("after its lifetime, the session gives %v", err)
		}
	})
}

func TestManyLoginsNeitherGrowNorReviveACode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := New(writeToken, readToken)
		writer := logIn(t, a, NewCode(writeToken), Write)
		oldest := NewCode(readToken)
		logIn(t, a, oldest, Read)
		for range usedCodesMax + 1 {
			time.Sleep(time.Millisecond)
			a.Logout(logIn(t, a, NewCode(readToken), Read))
		}
		for range sessionsMax + 1 {
			logIn(t, a, readToken, Read)
		}
		refused(t, a, oldest, ErrCodeExpired)
		if r := a.roles[1]; len(r.sessions) != sessionsMax || len(r.used) != usedCodesMax {
			t.Errorf("there are %d sessions and %d used codes", len(r.sessions), len(r.used))
		}
		if _, err := a.Session(writer); err != nil {
			t.Errorf("readers have displaced a writer: %v", err)
		}
	})
}
