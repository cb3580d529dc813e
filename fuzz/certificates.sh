#!/usr/bin/env bash
# Makes the corpus of certificate_chain and ocsp_response again, and their authority. Needs OpenSSL 3.0.
set -euo pipefail
fuzz=$(cd "$(dirname "$0")" && pwd)
mkdir -p "$fuzz"/{targets/testdata,corpus/{certificate_chain,ocsp_response}}
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
cd "$work"

openssl genpkey -algorithm ed25519 -out shared
openssl genpkey -algorithm ed25519 -out discarded
openssl genpkey -algorithm ec -pkeyopt ec_paramgen_curve:P-256 -out p256
openssl genpkey -algorithm rsa-pss -quiet -out pss

issue() { # name, key, issuer, subject, extensions, options of the signature
  local options=(-CA "$3.pem" -CAkey "$3.key")
  [[ $1 != "$3" ]] || options=(-signkey "$2")
  [[ -z $5 ]] || options+=(-extfile extensions)
  printf '%b\n[acme]\nO=Acme\n' "$5" > extensions
  cp "$2" "$1.key"
  openssl req -new -key "$2" -subj "$4" | openssl x509 -req -days 36500 "${options[@]}" "${@:6}" -out "$1.pem"
  openssl x509 -in "$1.pem" -outform DER -out "$1.der"
}
chain() { # name, certificates
  # An indefinite length stays right when a mutation adds or removes a certificate.
  { printf '\x30\x80'; cat "${@:2}"; printf '\0\0'; } > "$fuzz/corpus/certificate_chain/$1"
}

ca=basicConstraints=critical,CA:true
peer=/O=Acme/CN=a.corp.test/emailAddress=a@corp.test
permitted='permitted;DNS:corp.test,permitted;dirName:acme,permitted;email:corp.test,permitted;IP:10.0.0.0/255.0.0.0'
issue authority shared authority /CN=authority "$ca"
issue namesake discarded namesake /CN=authority "$ca"
issue constraints shared authority /CN=constraints "$ca,pathlen:1\nnameConstraints=critical,$permitted,excluded;DNS:x.y.corp.test"
issue policies shared constraints /O=Acme/CN=policies \
  "$ca\nkeyUsage=keyCertSign\ncertificatePolicies=critical,1.2.3\npolicyConstraints=requireExplicitPolicy:3\ninhibitAnyPolicy=0"
issue ecdsa p256 authority /CN=ecdsa "$ca"
issue rsa pss authority /CN=rsa "$ca"

issue peer shared authority "$peer" ''
chain version-1 peer.der
issue peer shared authority /CN=10.0.0.1 "$ca\nextendedKeyUsage=anyExtendedKeyUsage"
chain marked-as-authority peer.der authority.der
issue peer shared constraints "$peer" ''
chain version-1-below-constraints peer.der constraints.der
issue peer shared policies "$peer" \
  'keyUsage=digitalSignature\nextendedKeyUsage=serverAuth,clientAuth\nsubjectAltName=DNS:*.a.corp.test,IP:10.0.0.1,email:a@corp.test,URI:a://b'
chain names-below-policies {peer,policies,constraints}.der
issue peer shared ecdsa "$peer" '' -sha512
chain ecdsa-with-sha-512 peer.der ecdsa.der
issue peer shared rsa "$peer" basicConstraints=CA:false -sigopt rsa_pss_saltlen:digest
chain pss peer.der rsa.der

serial=73657269616C
issue asked shared authority /CN=asked basicConstraints=CA:false -set_serial "0x$serial"
issue responder p256 authority /CN=responder extendedKeyUsage=OCSPSigning
printf 'V\t21000101000000Z\t\t%s\tunknown\t/CN=asked\n' "$serial" > good
printf 'R\t21000101000000Z\t200101000000Z,keyCompromise\t%s\tunknown\t/CN=asked\n' "$serial" > revoked
touch unknown
respond() { # status, signer, options
  openssl ocsp -index "$1" -CA authority.pem -rsigner "$2.pem" -rkey "$2.key" -ndays 36500 -noverify -issuer authority.pem \
    "${@:3}" -cert asked.pem -respout "$fuzz/corpus/ocsp_response/$1-by-$2"
}
respond good authority -no_nonce -resp_no_certs
respond good responder
respond revoked authority -resp_key_id -serial 1
respond unknown authority -resp_no_certs

cp {authority,namesake,asked}.der "$fuzz/targets/testdata"
openssl pkey -in shared -outform DER -out "$fuzz/targets/testdata/key.der"
