#!/usr/bin/env bash
# Makes the key stores of the tests again: needs keytool and javac of JDK 17, and OpenSSL 3 with its legacy provider.
# Certificates are valid for 100 years. All passwords are "changeit", unless a name says otherwise.
set -euo pipefail
cd "$(dirname "$0")"
find . -type f ! -path './recipes/*' ! -name make.sh ! -name Names.java ! -name subjects.txt -delete
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
password=changeit
days=(-days 36500)

# An authority, one below it, and certificates from there for an RSA, an EC and an Ed25519 key.
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes "${days[@]}" -subj /CN=root -keyout "$work/root.key" -out root.pem
printf 'basicConstraints=critical,CA:true\nsubjectKeyIdentifier=hash\nauthorityKeyIdentifier=keyid\n' > "$work/ca.ext"
printf 'subjectKeyIdentifier=hash\nauthorityKeyIdentifier=keyid\n' > "$work/leaf.ext"
issue() { # name, authority, extensions, options of the new key
  local name=$1 authority=$2 extensions=$3
  shift 3
  openssl req -new -nodes -subj "/O=Acme/CN=$name" -keyout "$work/$name.key" -out "$work/$name.csr" "$@"
  openssl x509 -req "${days[@]}" -in "$work/$name.csr" -CA "$authority" -CAkey "${authority%.pem}.key" -extfile "$work/$extensions.ext" -out "$work/$name.pem"
}
cp root.pem "$work/"
issue middle "$work/root.pem" ca -newkey ec -pkeyopt ec_paramgen_curve:P-256
issue rsa "$work/middle.pem" leaf -newkey rsa:2048
issue ec "$work/middle.pem" leaf -newkey ec -pkeyopt ec_paramgen_curve:P-384
issue ed "$work/middle.pem" leaf -newkey ed25519
cat "$work"/{rsa,middle,root}.pem > "$work/chain.pem"

# A certificate of version 1, which OpenSSL 3.0 makes if there is no file of extensions, from the root.
openssl req -new -nodes -subj /CN=version-1 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -keyout "$work/old.key" -out "$work/old.csr"
openssl x509 -req "${days[@]}" -in "$work/old.csr" -CA "$work/root.pem" -CAkey "$work/root.key" -out "$work/old.pem"
cat "$work"/old.{key,pem} root.pem > version-1.pem

# A revocation list of version 1, which OpenSSL makes unless its configuration sets crl_extensions.
touch "$work/index.txt"
printf '[ca]\ndefault_ca=a\n[a]\ndatabase=%s/index.txt\ndefault_md=sha256\ndefault_crl_days=36500\n' "$work" > "$work/ca.cnf"
openssl ca -gencrl -config "$work/ca.cnf" -cert "$work/root.pem" -keyfile "$work/root.key" -out crl-version-1.pem

# Revocation data that is signed with SHA-1: of three certificates, the second is revoked. The third is itself signed
# with SHA-1.
mkdir -p sha-1
openssl req -x509 -newkey rsa:2048 -nodes "${days[@]}" -subj /CN=sha-1 -keyout "$work/sha-1.key" -out sha-1/authority.pem
sign() { # name, serial number, digest
  openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$1" -keyout "$work/$1.key" -out "$work/$1.csr"
  openssl x509 -req "${days[@]}" -in "$work/$1.csr" -CA sha-1/authority.pem -CAkey "$work/sha-1.key" -set_serial "$2" "-$3" -extfile "$work/leaf.ext" -out "$work/$1.pem"
  cat "$work/$1".{pem,key} > "sha-1/$1.pem"
}
sign good 1 sha256
sign revoked 2 sha256
sign weak 3 sha1
printf '%s\t21000101000000Z\t%s\t%s\tunknown\t/CN=%s\n' V '' 01 good R 200101000000Z 02 revoked V '' 03 weak > "$work/sha-1.txt"
printf '[ca]\ndefault_ca=a\n[a]\ndatabase=%s/sha-1.txt\ndefault_crl_days=36500\ncrl_extensions=e\n[e]\nauthorityKeyIdentifier=keyid\n' "$work" > "$work/sha-1.cnf"
openssl ca -gencrl -config "$work/sha-1.cnf" -md sha1 -cert sha-1/authority.pem -keyfile "$work/sha-1.key" -out sha-1/list.pem
openssl ocsp -index "$work/sha-1.txt" -CA sha-1/authority.pem -rsigner sha-1/authority.pem -rkey "$work/sha-1.key" -rmd sha1 -ndays 36500 \
  -issuer sha-1/authority.pem -cert sha-1/good.pem -no_nonce -resp_no_certs -respout sha-1/answer.der

# PEM.
{ echo 'Some text, then the root, the key, and the rest.'; cat root.pem "$work"/{rsa.key,middle.pem,rsa.pem}; } > any-order.pem
openssl rsa -traditional -in "$work/rsa.key" | cat "$work/chain.pem" - > traditional-rsa.pem
openssl ecparam -name secp384r1 | cat - <(openssl ec -in "$work/ec.key") "$work/ec.pem" > traditional-ec.pem
openssl rsa -traditional -aes128 -passout "pass:$password" -in "$work/rsa.key" | cat "$work/chain.pem" - > traditional-encrypted.pem
cat "$work"/ed.{pem,key} > ed25519.pem
openssl x509 -trustout -addtrust serverAuth -in root.pem -out openssl-trusted.pem
cat "$work"/{rsa.pem,ec.key} > not-together.pem
encrypted() { # name, options of the encryption
  local name=$1
  shift
  openssl pkcs8 -topk8 -provider default -provider legacy "$@" -passout "pass:$password" -in "$work/ec.key" | cat "$work/ec.pem" - > "$name.pem"
}
encrypted pbes2-aes256
encrypted pbes2-aes128-sha1 -v2 aes-128-cbc -v2prf hmacWithSHA1
encrypted pbes2-3des -v2 des3
encrypted pbes2-scrypt -scrypt
encrypted pbes1-3des -v1 PBE-SHA1-3DES
encrypted pbes1-rc2-40 -v1 PBE-SHA1-RC2-40
encrypted pbes1-md5-des -v1 PBE-MD5-DES
keytool -genkeypair -keyalg EC -groupname secp256r1 -startdate 2001/01/01 -validity 365 -dname CN=expired -alias expired -keystore "$work/expired.p12" -storepass "$password"
openssl pkcs12 -nodes -in "$work/expired.p12" -passin "pass:$password" -out expired.pem
cat expired.pem "$work"/ec.{pem,key} > expired-and-valid.pem

# PKCS12 of OpenSSL.
p12() { # name, options
  local name=$1
  shift
  openssl pkcs12 -export -in "$work/chain.pem" -inkey "$work/rsa.key" -passout "pass:$password" -out "$name.p12" "$@"
}
p12 openssl -name server
p12 openssl-legacy -legacy -name server
p12 openssl-without-mac -nomac
openssl pkcs12 -export -in "$work/chain.pem" -inkey "$work/rsa.key" -passout pass: -out openssl-without-password.p12
openssl pkcs12 -export -nokeys -in <(cat "$work"/{root,middle}.pem) -passout "pass:$password" -out openssl-trust.p12

# Stores of keytool, which imports the key and chain from above.
import() { # name, format, options
  local name=$1 format=$2
  shift 2
  keytool "$@" -importkeystore -noprompt -srckeystore openssl.p12 -srcstorepass "$password" -destkeystore "$name" -deststoretype "$format" -deststorepass "$password"
}
trust() { # name, format, alias, file, options
  local name=$1 format=$2 alias=$3 file=$4
  shift 4
  keytool "$@" -importcert -noprompt -alias "$alias" -file "$file" -keystore "$name" -storetype "$format" -storepass "$password"
}
import keytool.p12 PKCS12
import keytool-legacy.p12 PKCS12 -J-Dkeystore.pkcs12.legacy
import keytool.jks JKS
import keytool.jceks JCEKS
trust keytool-trust.p12 PKCS12 root root.pem
trust keytool-trust.p12 PKCS12 middle "$work/middle.pem"
trust keytool-trust.jks JKS root root.pem
trust keytool-trust.jks JKS middle "$work/middle.pem"
trust keytool-trust-open.p12 PKCS12 root root.pem -J-Dkeystore.pkcs12.macAlgorithm=NONE -J-Dkeystore.pkcs12.certProtectionAlgorithm=NONE
cp keytool.jks key-password.jks
keytool -keypasswd -alias server -keystore key-password.jks -storepass "$password" -keypass "$password" -new another
keytool -genkeypair -keyalg EC -groupname secp256r1 -validity 36500 -dname 'CN=second' -alias second -keystore two-keys.p12 -storepass "$password"
keytool -genkeypair -keyalg EC -groupname secp256r1 -validity 36500 -dname 'CN=third' -alias third -keystore two-keys.p12 -storepass "$password"

# The names of subjects.txt, as Java spells them.
java Names.java < subjects.txt > subjects-in-java.txt

# Inputs of the fuzz target: small ones, with encryptions that take no time.
corpus=../../../fuzz/corpus/key_store
rm -rf "$corpus"
mkdir -p "$corpus"
cp keytool-trust.jks keytool-trust-open.p12 traditional-ec.pem ed25519.pem expired-and-valid.pem "$corpus"
keytool -importkeystore -noprompt -srckeystore two-keys.p12 -srcstorepass "$password" -destkeystore "$corpus/keys.jks" -deststoretype JKS -deststorepass "$password"
openssl pkcs12 -export -in "$work/ec.pem" -inkey "$work/ec.key" -passout "pass:$password" -iter 1 -nomaciter -out "$corpus/modern.p12"
openssl pkcs12 -export -legacy -in "$work/ec.pem" -inkey "$work/ec.key" -passout "pass:$password" -iter 1 -nomac -out "$corpus/legacy.p12"
openssl pkcs8 -topk8 -provider default -provider legacy -v1 PBE-SHA1-3DES -iter 1 -passout "pass:$password" -in "$work/ec.key" | cat "$work/ec.pem" - > "$corpus/encrypted.pem"
openssl x509 -in "$work/ec.pem" -outform DER -out "$corpus/certificate.der"
