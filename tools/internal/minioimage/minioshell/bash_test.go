package minioshell

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"ashlar/internal/integrationtest"
	"ashlar/tools/internal/cli/exit"
)

// likeBash has a script in each line, which also runs through eval and as a sourced file.
// $PORT serves HTTP, and nothing can listen at port 0.
const likeBash = `set -Eeuo pipefail; set -m +o errtrace -- -v; echo "$1"; false | true; echo no
set -e; for i in 1 2; do if :; then [ $i = 1 ] && echo $i; fi; done; echo on; if :; then : && false; fi; echo no
set -e; for b in a b:public; do if [ -n "$b" ]; then echo $b; [ "${b#*:}" = public ] && echo pub; fi; done
set -e; f() { for b; do case $b in ?) echo $b; [ $b = y ] && echo pub;; esac; done; }; f x y; f x no; f y x || echo $?; f x x; echo no
trap 'exit 9' ERR; f() { for a in 1 2; do for b in x y; do echo $a$b; [ $a = 2 ] && :; done; done; }; f; echo on
set -e; for a in 1 2 3; do echo $? $a; if :; then [ $a != 2 ] || continue; (exit $a) && :; fi; done
set -e; (for a in 1 2; do { echo $a; [ $a = 2 ] && :; }; done); for a in 1 2; do if :; then echo $a; false && :; fi; done | cat; seq 2 | while read a; do if :; then echo $a; [ $a = 2 ] && :; fi; done
set -e; f() for a in 1 2; do false || { echo $a; [ $a = 2 ] && :; }; done; f; : && for a in 1 2; do if false; then :; else { false && :; }; echo $? $a; false && :; fi; done; echo $?
set -e; f() { case a in a) false && :;& b) echo b;; esac; }; f; for a in 1 2; do if :; then echo $a; [ $a = 2 ] && :; fi; done & wait $!; echo $?
printf 'set -e\nif x=$(cat <<A\na\nA\n) && y=$( # b\n(echo b) ); then for i in $x $y # c\ndo cat <<B && :\n$i\nB\ndone; fi' >f; . ./f
set -e; for b in a b; do echo $b; [ $b = a ] && ! test -e nope; done; if :; then [ -n "" ] && ! false; fi; echo on; if :; then : && ! :; fi; echo $?
trap 'exit 9' ERR; seq 2 | while read a; do if :; then false && ! false; fi; echo $a; done; echo on
pick() { for h in a b; do true && return; done; }; pick; echo $h; trap 'echo $h $i' EXIT; false; for h in 'c *' d; do echo $?; for i in 1 2; do exit 3; done; done
set -e; f() { false; echo a; }; if x=$(f); then echo $x; fi; x=$(f)b || echo no; echo $x; ! [ "$(f)" = a ] || echo c >g; x=$(<g) && echo $x
printf '#\nA=1 2\nB="c\n' >f; grep -v '^#' f | xargs -d '\n' -n 1 echo x; printf 'a b\0\0c' | xargs -0 -I{} echo [{}]; printf a,b, | xargs -rd , echo; : | xargs -r0 echo no; printf 'a\0b' | xargs -d'\0'; echo a | xargs -d ab
echo "a b c'd e" | xargs; echo $?; printf 'a\n"b\nc\n' | xargs -I{} echo {}; echo $?; echo \' | xargs echo no
for i in 1 2; do (exit 3) && break; done; echo $?; set -e; f() { if :; then false && :; fi; }; f || echo failed
set -e; i=0; until (false) || [ $i = 2 ]; do i=$((i+1)); done; if ! x=$(false | grep x); then echo $i; fi
set -e; for b in keep x; do if :; then [ $b = keep ] && continue; echo $b; fi; echo end; done
for b in keep x; do [ $b != keep ] || continue && echo $b; done
set -e; for a in 1 2; do for b in k x y z; do [ $b != k ] || { continue; echo no; } && echo $b && [ $b = y ] && break; done; echo $a; done
for a in 1 2 3; do if :; then [ $a != 2 ] || break && false || echo $a; echo end; fi; done; echo $?
for a in 1 2 3; do for b in x y; do case $a in 1) { :&& continue 2; echo no; }; echo no;; 2) break; echo no;; esac; echo $a$b; done; echo $a; done
set -e; (false; echo tested) || :; { false && :; }; echo a | while read l; do exit 0; done; printf -- '%s\n' on
echo readwrite b | grep -oE 'read|readwrite|\<b\>'; echo b | grep -F $'a\nb'; echo f >f; mv f none/ || cat none f
read -r -d '' x <<<$' {\n "$(a)\\n" é\'\n}'; echo "$? [$x]"; IFS= read -rd '' x <<<' a '; echo "[$x]"; set -e; read -d '' x </dev/null; echo no
printf 'a b\0c\0' | while read -rd '' x; do echo "[$x]"; done; { read -d , x; echo "$? $x"; cat; } <<<$'a\\,b\\\nc,d'
f() { local x; printf -v x -- '%s=%03d\n' '$(a)' 1 b 2; echo "$x"; }; printf -v x '%s.'; f; echo "$x"; printf -v 'a;b' c
(exit 3) & wait $!; echo $?; f() { echo "$1" & wait; }; f x
sleep 99 & p=$!; kill -0 $p && kill -9 $p; wait $p || echo ended; kill -0 $p
while :; do sleep 1; done >/dev/null 2>&1 & kill -s KILL $(jobs -p); wait; echo reached
{ echo a & wait; echo b; } >f & wait; cat f
set -e; trap 'echo left' 0 SIGTERM int HUP; exit 4
trap 'echo failed $?; exit 7; echo no' ERR; trap 'false; echo left $?' EXIT; for i in 1 2; do if :; then (exit 3); echo no; fi; done
set -Eeu; h() { trap - EXIT; echo $1 $x; : $BASH_COMMAND; exit 0; echo no; }; trap 'h $?' ERR; trap 'echo no' EXIT; f() { local x=1; false; }; f; echo no
set -e; trap 'echo once; x=1' ERR; trap 'echo $? $x' EXIT; if :; then echo | (exit 4); fi; echo no
h() { n=$((n+1)); a+=("it's $n"); m[k$n]=v; unset u; [ $n = 3 ] || return 0; exit 5; }; declare -A m; u=1; trap h ERR; false; false; echo $? "${a[@]}" ${m[k2]} $u; false; echo no
trap 'echo no; exit 1' ERR; for i in 1; do false && :; done; false || :; ! :; if false; then :; fi; exit 3
trap 'echo once; trap - ERR' ERR; false; false; (trap 'exit 1' ERR; false; echo no); echo $?
h() { [ $1 = 0 ] && return; echo $0; exit 9; echo no; }; trap 'h 0; h 1; echo no' EXIT
trap 'echo left; exit' EXIT; (exit 6)
set -e; trap 'false && :' EXIT; set -a; trap 'echo left; false; echo no' EXIT; sh -c :
f() { (exit 3) || return; echo no; }; f; echo $?; false || exit; echo no
set -u; for a in 1 2 3; do if :; then eval '[ $a = 1 ] && continue; [ $a = 3 ] && break; :'; echo $a; fi; echo end; done
echo 'if :; then eval "$j"; echo in; fi' >f; for j in : break 'continue 2' 'break 9' :; do for b in x y; do case x in x) . ./f && echo and; echo $b;; esac; done; echo $j; done
n=2; for a in 1 2; do while :; do { break $n; echo no; }; done; echo no; done; { eval break; echo on; }; f() { eval 'local x=1'; echo $x; }; f; echo "[$x]"
for ((i = 0; i < 4; i++)); do [ $i = 1 ] && continue; [ $i = 2 ] && echo $i; done; echo $? $i; f() { for ((;;)); do return 0; done; }; f; for ((; 0;)); do :; done
set -e; for ((i = 0; i < 3; i++)); do for ((j = 0; j < 3; j++)); do [ $i$j = 11 ] && break 2; done; echo $i; done; echo $i$j
mkdir "d'"; printf '#\n\ng() { echo $BASH_SOURCE; }' >g; echo '. ./g; echo "${BASH_SOURCE[0]%/*}"; [[ $BASH_SOURCE == "$0" ]] || g' >"d'/f"; . "d'/f"; g
trap 'echo no' EXIT; exec echo replaced
umask $(umask) && umask; ulimit -Sc 0; ulimit -c
</dev/tcp/127.0.0.1/$PORT && :>/dev/tcp/127.0.0.1/$PORT && (echo >/dev/tcp/127.0.0.1/0 || echo closed)
exec 3<>/dev/tcp/127.0.0.1/$PORT && printf 'GET /ok HTTP/1.0\r\n\r\n' >&3 && head -1 <&3; exec 3>&-; echo >&3
set -e; exec 3<>/dev/tcp/127.0.0.1/0; echo no
exec 4>f; echo a >&4; echo b >&4; cat f; x=$(echo c >/dev/stdout); echo "[$x]"; echo d >&/dev/null
timeout 0.01 sleep 99; echo $?; timeout -k 1 99s bash -c 'exit 5'; echo $?; timeout 0.01 tail -f /dev/null
env A=1 sh -c 'echo $0 $1 $A' x y; export B=2; unset B; printenv B || echo 'echo piped' | sh
curl -fsS 127.0.0.1:$PORT/ok; curl -sf 127.0.0.1:$PORT/no; echo $?; curl -so /dev/null -w '%{http_code}\n' 127.0.0.1:$PORT/no
curl -sI --connect-timeout 99 --max-time 99 http://127.0.0.1:$PORT/ok | head -n1; curl -s 127.0.0.1:0
printf 'a+b\nAB c\nab\n' >f; grep a+b f; grep -E 'a+b' f; grep -ic 'ab\|x' f; grep -vx ab f; grep -ow c f; grep -qF . f
echo 'a/b a' | sed -e 's|a/\(b\)|<\1&$>|; s/a/\//g'; echo x >f; sed -i 's/x$/y/' f; sed -nE 's/(y)/\1\1/p' f
echo ' a  b c' | awk '{print $NF}'; echo 'k: v' | awk -F': ' '/k/ { print $2 }'; echo a:b:c | cut -d: -f2-; echo abc | cut -c1,3
echo 'a,b  c' | tr , '\n' | tr -s ' ' | tr '[:lower:]' A-Z; echo 'a-1 ' | tr -dc a-z0-9; echo ' a ' | tr -d '[:space:]'
seq 2 2 8 | tail -n +2 | sort -r | tee f | wc -l; tail -1 f; head -c 1 f; echo ab | base64 | base64 -d; cat /dev/stdin <<<in
mkdir -p a/b; touch a/b/c; cp -r a d; cp -r a/. d; mv d/b/c d/e; rm -rf a "" none; ls; ls d; rm -rf . || rm d || cp d/e d/e
touch f; chmod 640 f; chmod u+x,g=w f; ls -l f | cut -c1-10; chown $(id -u):$(id -g) f; test -d $(mktemp -d tXXXX)
echo " a 'b  c' d\\ e" | xargs; echo a b c | xargs -n 2 echo -n x; printf ' a b\n\nc' | xargs -I{} echo s/{}; : | xargs -r echo no; echo \' | xargs -r || echo a | xargs false
expr 1 + 2; expr -7 / 2; expr 08 \* 2; expr 1 % 0; echo $?; expr a + 1; echo $?; expr 1 - 1
mkdir d; cd -- d; basename $(realpath .) && readlink -f /proc/self/root; readlink . || realpath '' || cd -P -- /proc/self/root; pwd
set -e; shopt -s inherit_errexit; f() { false; echo a; }; ! f; if f | cat | grep a && true | f; then ! :; fi; false || echo $? | cat && (f) || :; g() { exit 0; }; ! g
printf 'if ! cat <<A | grep b\na\nA\nthen echo $?; fi\n! cat <<B >|g\nb\nB\ncat g |\n grep b &&\n echo c' >f; . ./f; : || ! :; echo $?; false || ! :
x={\"a\":1}; echo -ne "$x\n"; v=none; echo ${!v:-e} ${v/#n/b}; let "n += 1"; f() (local x; echo "[$x]"; return 3; echo no); f; read -n1 y <<<ab; echo c | read y; echo $n $y
exec > >(tee log) 2>&1; echo a
basename /a/b.json .json; dirname /a/b/; date -u +%Z%%
eval "sleep 99 &"; kill $!; echo $?; wait 1; echo $?; : & [ "$!x" = "${!}x" ] && echo same; wait
for b in keep x; do eval '[ $b = keep ] && continue; echo $b'; echo end; done; false; eval 'echo $?'; eval; eval '#'; eval if || echo bad
echo 'echo $# $1; return 3; echo no' >f; set -- a; . ./f b c; echo $? $1; source f; . ./none || . / || echo failed
mkdir d; echo 'echo path' >d/f; echo 'echo here' >f; PATH=d; . f; . ./f; . <(echo 'echo fifo'); . /dev/stdin <<<'echo input'
s='for b in k x; do if :; then [ $b = k ] && continue; echo $b; fi; done'; echo "$s" >f; command . ./f; builtin eval "$s"; trap "$s" ERR EXIT; false; :
trap 'echo $? '\''$!'\''; sleep 99 & kill $!; echo $?' EXIT; exit 3
printf '{ cat <<A & wait; }\nfor i in 1; do :; done\nA\nif :; then cat <<-B && cat <<"C"\n\t$0\n\tB\n $x\nC\nfi\necho $LINENO' >f; . ./f
! false & wait; false || echo a >f & wait; cat f; ! exec 3</none; echo $?; x=$(echo b & wait); echo $x; ( (echo c) | (cat) ) && echo d
export http_proxy=127.0.0.1:$PORT; c() { curl -s "$@" 0.0.0.0:$PORT/ok; }; c; no_proxy=0.0.0.0 c; c --noproxy '*'; c --noproxy a,0.0.0.0; NO_PROXY='*' c --noproxy ''; unset http_proxy; c
set -u; SECONDS=500; echo $((SECONDS / 100)) $((${SECONDS:-0} / 100)); ((SECONDS += 200)); [[ "$SECONDS" == 7?? ]] && echo on; if false; then echo ${PIPESTATUS[0]}; fi`

func TestScriptsRunAsInBash(t *testing.T) {
	integrationtest.Needs(t, "bash and curl")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/ok" {
			w.WriteHeader(http.StatusForbidden)
		}
		fmt.Fprintln(w, "body", r.URL.Scheme) // only a proxy gets a scheme
	}))
	defer server.Close()
	port := "PORT=" + server.URL[strings.LastIndex(server.URL, ":")+1:]
	for script := range strings.Lines(likeBash) {
		file := filepath.Join(t.TempDir(), "script")
		if err := os.WriteFile(file, []byte(script), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, command := range []string{script, `eval "$SCRIPT"`, `. "$FILE"`} {
			environ := []string{port, "SCRIPT=" + script, "FILE=" + file}
			bash := exec.Command("bash", "-c", command)
			bash.Dir, bash.Env = t.TempDir(), append(environ, "PATH="+os.Getenv("PATH"))
			want, _ := bash.Output() // ProcessState has the exit code
			var out strings.Builder
			err := new(Programs).Run(t.Context(), Call{Args: []string{"bash", "-c", command}, Environ: append(environ, "PATH=/none"), Dir: t.TempDir(), Out: &out})
			if code := bash.ProcessState.ExitCode(); out.String() != string(want) || exit.Code(err) != code {
				t.Errorf("%sas %.15q prints %q with exit code %d; want %q and %d", script, command, &out, exit.Code(err), want, code)
			}
		}
	}
}
