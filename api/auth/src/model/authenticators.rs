//! What authenticators send (WebAuthn, level 3), read and checked. What they attest of themselves
//! counts for nothing: anybody may use the one they have.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ciborium::Value as Cbor;
use ciborium::de::from_reader_with_recursion_limit;
use ring::signature::{
    ECDSA_P256_SHA256_ASN1, ED25519, RSA_PKCS1_2048_8192_SHA256, RsaPublicKeyComponents,
    UnparsedPublicKey,
};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// Kinds of signatures by their numbers in COSE (RFC 9053), the best first.
pub(crate) const ALGORITHMS: [i64; 3] = [ES256, EDDSA, RS256];
const ES256: i64 = -7;
const EDDSA: i64 = -8;
const RS256: i64 = -257;

/// The user has touched the authenticator.
const USER_PRESENT: u8 = 1;
/// The user has shown to be its owner: by a PIN, a finger, a face.
const USER_VERIFIED: u8 = 1 << 2;
/// The id of the authenticator's model, which stands before a new credential.
const MODEL_BYTES: usize = 16;
const POINT_BYTES: usize = 32;
/// Levels of nested CBOR: an attestation has four.
const LEVELS_MAX: usize = 16;
/// Bytes of a credential's id, as the standard bounds them.
const ID_BYTES_MAX: usize = 1_023;
/// Bytes of a public key: one for RSA has 8,192 bits at most.
const KEY_BYTES_MAX: usize = 2_048;

/// The JSON form of a credential returned by `navigator.credentials`. Binary values are
/// base64url-encoded.
#[derive(Default, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(default)]
#[schema(as = PublicKeyCredential)]
pub(crate) struct SentCredential {
    /// The credential ID assigned by the authenticator.
    pub(crate) id: String,
    response: AuthenticatorResponse,
}

/// The authenticator's response. Registration uses `attestationObject`; authentication uses the
/// other fields.
#[derive(Default, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct AuthenticatorResponse {
    #[serde(rename = "clientDataJSON")]
    client_data: String,
    attestation_object: String,
    authenticator_data: String,
    signature: String,
    user_handle: Option<String>,
}

/// What a browser says of the page that has asked.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ClientData {
    /// `webauthn.create` or `webauthn.get`.
    pub(crate) r#type: String,
    pub(crate) challenge: String,
    pub(crate) origin: String,
    /// The page was inside of one of another address.
    #[serde(default)]
    pub(crate) cross_origin: bool,
}

/// The domain and the verification that a credential must prove.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CredentialScope<'a> {
    /// The domain that it belongs to.
    pub(crate) domain: &'a str,
    /// Whether the authenticator has to be sure of its owner.
    pub(crate) needs_owner: bool,
}

impl SentCredential {
    pub(crate) fn client_data(&self) -> Option<ClientData> {
        serde_json::from_slice(&decoded(&self.response.client_data)?).ok()
    }

    /// The id that the credential was made for.
    pub(crate) fn user(&self) -> Option<String> {
        String::from_utf8(decoded(self.response.user_handle.as_deref()?)?).ok()
    }
}

/// A credential as it is stored. Bytes are in base64url.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct StoredCredential {
    /// What its authenticator calls it.
    pub(crate) id: String,
    /// Its public key, as COSE has it.
    public_key: String,
    /// How often it has signed. Many authenticators do not count, and say 0.
    #[serde(default)]
    counter: u32,
}

impl StoredCredential {
    /// The credential that an authenticator has just made, if it is good.
    pub(crate) fn made(sent: &SentCredential, scope: CredentialScope<'_>) -> Option<Self> {
        let attestation = decoded(&sent.response.attestation_object)?;
        let attestation: Cbor =
            from_reader_with_recursion_limit(&attestation[..], LEVELS_MAX).ok()?;
        let said = AuthenticatorData::read(member(&attestation, "authData")?.as_bytes()?)?;
        let (_, rest) = said.rest.split_at_checked(MODEL_BYTES)?;
        let (length, rest) = rest.split_first_chunk::<2>()?;
        let (id, public_key) = rest.split_at_checked(usize::from(u16::from_be_bytes(*length)))?;
        let mut left = public_key;
        let key: Cbor = from_reader_with_recursion_limit(&mut left, LEVELS_MAX).ok()?;
        SigningKey::of(&key)?;
        // Extensions may follow it.
        let public_key = &public_key[..public_key.len() - left.len()];
        let made = Self {
            id: URL_SAFE_NO_PAD.encode(id),
            public_key: URL_SAFE_NO_PAD.encode(public_key),
            counter: said.counter,
        };
        let is_bounded =
            (1..=ID_BYTES_MAX).contains(&id.len()) && public_key.len() <= KEY_BYTES_MAX;
        (said.is_for(scope) && is_bounded && made.id == sent.id).then_some(made)
    }

    /// Whether this credential has signed what was sent. Then it counts the signature.
    pub(crate) fn has_signed(&mut self, sent: &SentCredential, scope: CredentialScope<'_>) -> bool {
        let counter = self.checked(sent, scope);
        self.counter = counter.unwrap_or(self.counter);
        counter.is_some()
    }

    /// The counter of a good signature.
    fn checked(&self, sent: &SentCredential, scope: CredentialScope<'_>) -> Option<u32> {
        let data = decoded(&sent.response.authenticator_data)?;
        let said = AuthenticatorData::read(&data)?;
        // One that counts and does not go on has a copy somewhere.
        let counts_on = said.counter > self.counter || (said.counter, self.counter) == (0, 0);
        let client_data = Sha256::digest(decoded(&sent.response.client_data)?);
        let signed = [&data[..], &client_data[..]].concat();
        let public_key = decoded(&self.public_key)?;
        let key: Cbor = from_reader_with_recursion_limit(&public_key[..], LEVELS_MAX).ok()?;
        let has_signed =
            SigningKey::of(&key)?.has_signed(&signed, &decoded(&sent.response.signature)?);
        (sent.id == self.id && has_signed && counts_on && said.is_for(scope))
            .then_some(said.counter)
    }
}

/// What an authenticator says with each answer.
struct AuthenticatorData<'a> {
    /// SHA-256 of the domain.
    domain: &'a [u8],
    flags: u8,
    counter: u32,
    /// A new credential, and extensions.
    rest: &'a [u8],
}

impl<'a> AuthenticatorData<'a> {
    fn read(bytes: &'a [u8]) -> Option<Self> {
        let (domain, rest) = bytes.split_at_checked(32)?;
        let (flags, rest) = rest.split_first()?;
        let (counter, rest) = rest.split_first_chunk::<4>()?;
        Some(Self { domain, flags: *flags, counter: u32::from_be_bytes(*counter), rest })
    }

    fn is_for(&self, scope: CredentialScope<'_>) -> bool {
        let owner = if scope.needs_owner { USER_VERIFIED } else { 0 };
        let needed = USER_PRESENT | owner;
        *self.domain == Sha256::digest(scope.domain)[..] && self.flags & needed == needed
    }
}

/// A public key of an authenticator.
enum SigningKey<'a> {
    /// A point of the curve P-256, as X9.62 writes it.
    P256(Vec<u8>),
    Ed25519(&'a [u8]),
    Rsa(RsaPublicKeyComponents<&'a [u8]>),
}

impl<'a> SigningKey<'a> {
    /// The key that COSE describes so.
    fn of(key: &'a Cbor) -> Option<Self> {
        let bytes = |label: i64| member(key, label)?.as_bytes().map(Vec::as_slice);
        let algorithm = i64::try_from(member(key, 3_i64)?.as_integer()?).ok()?;
        match algorithm {
            ES256 => {
                let (x, y) = (bytes(-2)?, bytes(-3)?);
                let is_whole = x.len() == POINT_BYTES && y.len() == POINT_BYTES;
                is_whole.then(|| Self::P256([&[4][..], x, y].concat()))
            }
            EDDSA => Some(Self::Ed25519(bytes(-2)?)),
            RS256 => Some(Self::Rsa(RsaPublicKeyComponents { n: bytes(-1)?, e: bytes(-2)? })),
            _ => None,
        }
    }

    fn has_signed(&self, message: &[u8], signature: &[u8]) -> bool {
        let verified = match self {
            Self::P256(point) => {
                UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, point).verify(message, signature)
            }
            Self::Ed25519(key) => UnparsedPublicKey::new(&ED25519, key).verify(message, signature),
            Self::Rsa(key) => key.verify(&RSA_PKCS1_2048_8192_SHA256, message, signature),
        };
        verified.is_ok()
    }
}

/// The member of a map that has this name or number.
fn member(map: &Cbor, name: impl Into<Cbor>) -> Option<&Cbor> {
    let name = name.into();
    map.as_map()?.iter().find(|(known, _)| *known == name).map(|(_, value)| value)
}

fn decoded(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}

#[cfg(test)]
mod tests {
    use ring::rand::SystemRandom;
    use ring::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, Ed25519KeyPair, KeyPair};
    use serde_json::json;

    use super::*;

    const HERE: CredentialScope<'static> =
        CredentialScope { domain: "app.example", needs_owner: true };
    /// The user was there and has shown to be the owner.
    const SURE: u8 = USER_PRESENT | USER_VERIFIED;

    fn data(domain: &str, flags: u8, counter: u32) -> Vec<u8> {
        let mut data = Sha256::digest(domain).to_vec();
        data.push(flags);
        data.extend(counter.to_be_bytes());
        data
    }

    fn bytes(value: &Cbor) -> Vec<u8> {
        let mut bytes = Vec::new();
        ciborium::into_writer(value, &mut bytes).unwrap();
        bytes
    }

    fn pair(name: impl Into<Cbor>, value: impl Into<Cbor>) -> (Cbor, Cbor) {
        (name.into(), value.into())
    }

    /// A new credential with this key, as it is sent.
    fn created(key: &[(Cbor, Cbor)], flags: u8) -> SentCredential {
        let mut made = data("app.example", flags, 1);
        made.extend([7; MODEL_BYTES]);
        made.extend([0, 2, 8, 9]);
        made.extend(bytes(&Cbor::Map(key.to_vec())));
        // Extensions.
        made.extend(bytes(&Cbor::Map(Vec::new())));
        let object = bytes(&Cbor::Map(vec![pair("authData", made)]));
        sent(json!({ "attestationObject": URL_SAFE_NO_PAD.encode(object) }))
    }

    fn sent(response: serde_json::Value) -> SentCredential {
        let id = URL_SAFE_NO_PAD.encode([8, 9]);
        serde_json::from_value(json!({ "id": id, "response": response })).unwrap()
    }

    fn signed(data: &[u8], sign: &dyn Fn(&[u8]) -> Vec<u8>) -> SentCredential {
        let mut message = data.to_vec();
        message.extend(Sha256::digest("{}"));
        sent(json!({
            "authenticatorData": URL_SAFE_NO_PAD.encode(data),
            "clientDataJSON": URL_SAFE_NO_PAD.encode("{}"),
            "signature": URL_SAFE_NO_PAD.encode(sign(&message)),
        }))
    }

    fn check(key: &[(Cbor, Cbor)], sign: &dyn Fn(&[u8]) -> Vec<u8>) {
        assert!(StoredCredential::made(&created(key, USER_PRESENT), HERE).is_none());
        let mut stored = StoredCredential::made(&created(key, SURE), HERE).unwrap();
        for (domain, flags, counter, is_good) in [
            ("app.example", SURE, 2, true),
            ("app.example", SURE, 2, false),
            ("app.example", SURE, 0, false),
            ("app.example", USER_PRESENT, 3, false),
            ("app.example", USER_VERIFIED, 3, false),
            ("evil.example", SURE, 3, false),
            ("app.example", SURE, 3, true),
        ] {
            let sent = signed(&data(domain, flags, counter), sign);
            assert_eq!(stored.has_signed(&sent, HERE), is_good, "{domain} {flags} {counter}");
        }
        let forged = signed(&data("app.example", SURE, 4), &|message| sign(&message[1..]));
        assert!(!stored.has_signed(&forged, HERE));
    }

    #[test]
    fn signatures_count_once_for_their_domain_and_owner() {
        let (random, algorithm) = (SystemRandom::new(), &ECDSA_P256_SHA256_ASN1_SIGNING);
        let stored = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
        let pair_of_curve = EcdsaKeyPair::from_pkcs8(algorithm, stored.as_ref(), &random).unwrap();
        let point: &[u8] = pair_of_curve.public_key().as_ref();
        let (x, y) = (&point[1..33], &point[33..]);
        let key = [pair(1, 2), pair(3, ES256), pair(-1, 1), pair(-2, x), pair(-3, y)];
        check(&key, &|message| pair_of_curve.sign(&random, message).unwrap().as_ref().to_vec());

        let stored = Ed25519KeyPair::generate_pkcs8(&random).unwrap();
        let pair_of_edwards = Ed25519KeyPair::from_pkcs8(stored.as_ref()).unwrap();
        let point: &[u8] = pair_of_edwards.public_key().as_ref();
        let key = [pair(1, 1), pair(3, EDDSA), pair(-1, 6), pair(-2, point)];
        check(&key, &|message| pair_of_edwards.sign(message).as_ref().to_vec());
    }

    #[test]
    fn damaged_credentials_are_refused() {
        let half = [pair(1, 3), pair(3, RS256), pair(-1, vec![1_u8; 256])];
        assert!(StoredCredential::made(&created(&half, SURE), HERE).is_none());
        let mut whole = data("app.example", SURE, 1);
        whole.extend([0; MODEL_BYTES + 40]);
        for end in 0..whole.len() {
            let object = bytes(&Cbor::Map(vec![pair("authData", &whole[..end])]));
            for object in [&object[..], &object[..end.min(object.len())], &[0x9f_u8; 100][..]] {
                let sent = sent(json!({ "attestationObject": URL_SAFE_NO_PAD.encode(object) }));
                assert!(StoredCredential::made(&sent, HERE).is_none());
            }
        }
    }
}
