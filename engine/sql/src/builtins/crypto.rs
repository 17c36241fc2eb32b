//! Digests, HMAC, bcrypt and name-based UUIDs, as in `pgcrypto` and `uuid-ossp`.

use base64::Engine;
use base64::alphabet::BCRYPT;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD, URL_SAFE_NO_PAD};
use uuid::Builder;

use super::{CallContext, FunctionBody, FunctionRegistry};
use crate::base::{SqlResult, sqlstate};
use crate::value::SqlValue;
use crate::value::SqlValue::*;

/// What SQL reads in place of a user's password hash.
pub const HIDDEN_PASSWORD_HASH: &str = "[hidden]";
/// The maximum bcrypt cost. A hash cannot be interrupted, and takes about 250 ms at this cost.
const BCRYPT_COST_MAX: i64 = 12;
/// The units of the call's work budget that each of bcrypt's `2^cost` rounds consumes.
const BCRYPT_ROUND_UNITS: usize = 1_000;
const SALT_ENCODING: GeneralPurpose =
    GeneralPurpose::new(&BCRYPT, NO_PAD.with_decode_allow_trailing_bits(true));

fn compute_digest(data: &[u8], algorithm: &str) -> SqlResult<Vec<u8>> {
    Ok(match algorithm.to_ascii_lowercase().as_str() {
        "md5" => <md5::Md5 as md5::Digest>::digest(data).to_vec(),
        "sha1" => <sha1::Sha1 as sha1::Digest>::digest(data).to_vec(),
        "sha224" => <sha2::Sha224 as sha2::Digest>::digest(data).to_vec(),
        "sha256" => <sha2::Sha256 as sha2::Digest>::digest(data).to_vec(),
        "sha384" => <sha2::Sha384 as sha2::Digest>::digest(data).to_vec(),
        "sha512" => <sha2::Sha512 as sha2::Digest>::digest(data).to_vec(),
        other => refuse!(format!("the digest \"{other}\""), "Use md5, sha1 or SHA-2."),
    })
}

fn return_digest(data: &SqlValue, algorithm: &str) -> SqlResult<SqlValue> {
    Ok(Bytes(compute_digest(data.bytes(), algorithm)?.into()))
}

/// HMAC (RFC 2104). It is implemented here because the hash crates use different versions of the
/// traits that the `hmac` crate needs.
fn compute_hmac(data: &[u8], key: &[u8], algorithm: &str) -> SqlResult<Vec<u8>> {
    let hashed_key = compute_digest(key, algorithm)?;
    // SHA-384 and SHA-512 have 128-byte blocks, and the shorter digests 64-byte blocks.
    let block_bytes = if hashed_key.len() > 32 { 128 } else { 64 };
    let mut block = if key.len() > block_bytes { hashed_key } else { key.to_vec() };
    block.resize(block_bytes, 0);
    let hash = |pad: u8, message: &[u8]| {
        let input: Vec<_> =
            block.iter().map(|it| it ^ pad).chain(message.iter().copied()).collect();
        compute_digest(&input, algorithm)
    };
    hash(0x5c, &hash(0x36, data)?)
}

fn generate_salt(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    if !a[0].str().eq_ignore_ascii_case("bf") {
        refuse!(format!("the salt type \"{}\"", a[0]), "Use gen_salt('bf').");
    }
    if !(4..=31).contains(&a[1].int()) {
        bail!(sqlstate::INVALID_PARAMETER_VALUE, "gen_salt: Incorrect number of rounds");
    }
    let mut salt = [0; 16];
    context.session.fill_random(&mut salt);
    Ok(SqlValue::text(format!("$2a${:02}${}", a[1].int(), SALT_ENCODING.encode(salt))))
}

/// The cost and the salt at the start of a bcrypt hash.
fn read_salt(setting: &str) -> Option<(u32, [u8; 16])> {
    let rest = ["$2a$", "$2b$", "$2y$"].iter().find_map(|it| setting.strip_prefix(it))?;
    let cost = rest.get(..3)?.strip_suffix('$')?.parse().ok().filter(|cost| *cost >= 4)?;
    Some((cost, SALT_ENCODING.decode(rest.get(3..25)?).ok()?.try_into().ok()?))
}

/// `crypt(password, setting)`, where `setting` is a result of `gen_salt` or an existing hash.
fn hash_password(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let setting = a[1].str();
    if setting == HIDDEN_PASSWORD_HASH {
        refuse!("verifying the password of a user", "Sign in through the auth API.");
    }
    let Some((cost, salt)) = read_salt(setting) else {
        refuse!("a salt or hash that is not bcrypt", "Use gen_salt('bf').")
    };
    if i64::from(cost) > BCRYPT_COST_MAX {
        return Err(crate::base::SqlError::limit(
            sqlstate::PROGRAM_LIMIT_EXCEEDED,
            "bcrypt_cost_max",
            BCRYPT_COST_MAX,
        ));
    }
    let session = &mut *context.session;
    session.check_interrupt()?;
    session.meter().spend(BCRYPT_ROUND_UNITS << cost)?;
    let hash = bcrypt::hash_with_salt(a[0].bytes(), cost, salt)
        .map_err(|error| {
            error!(sqlstate::EXTERNAL_ROUTINE_INVOCATION_EXCEPTION, "crypt failed: {error}")
        })?
        .format_for_version(bcrypt::Version::TwoA);
    // Keep the caller's version prefix, such as `$2b$`, so that the result equals a stored hash.
    Ok(SqlValue::text([&setting[..4], &hash[4..]].concat()))
}

fn derive_uuid(
    a: &[SqlValue],
    algorithm: &str,
    build: fn([u8; 16]) -> Builder,
) -> SqlResult<SqlValue> {
    let Uuid(mut bytes) = a[0] else { return Ok(Null) };
    let digest = compute_digest(&[&bytes[..], a[1].bytes()].concat(), algorithm)?;
    bytes.copy_from_slice(&digest[..16]);
    Ok(Uuid(build(bytes).into_uuid().into_bytes()))
}

/// A time-based UUID with a random clock sequence and multicast address.
fn generate_timed_uuid(context: &mut CallContext<'_, '_>, _: &[SqlValue]) -> SqlResult<SqlValue> {
    /// Units of 100 ns from 1582-10-15 to 1970.
    const EPOCH_TICKS: i64 = 122_192_928_000_000_000;
    let ticks = (context.session.now_micros() * 10 + EPOCH_TICKS).cast_unsigned();
    let mut bytes = [0_u8; 16];
    context.session.fill_random(&mut bytes);
    let [_, _, _, _, _, _, _, _, high, low, mut node @ ..] = bytes;
    // Set the multicast and locally administered bits, so that this is no real MAC address.
    node[0] |= 0x03;
    let built = Builder::from_gregorian_timestamp(ticks, u16::from_be_bytes([high, low]), &node);
    Ok(Uuid(built.into_uuid().into_bytes()))
}

/// `sign` of the extension `pgjwt`.
fn sign_token(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let algorithm @ ("HS256" | "HS384" | "HS512") = a[2].str() else {
        bail!(sqlstate::INVALID_PARAMETER_VALUE, "the algorithm must be HS256, HS384 or HS512")
    };
    let payload = a[0].clone().cast(
        &crate::value::SqlType::Json,
        &crate::value::SqlType::Text,
        context.meter(),
    )?;
    context.meter().spend(64 + payload.str().len() / 4)?;
    context.meter().check_memory(payload.str().len() * 6)?;
    let header = format!(r#"{{"alg":"{algorithm}","typ":"JWT"}}"#);
    let signed = [&*header, payload.str()].map(|it| URL_SAFE_NO_PAD.encode(it)).join(".");
    let signature = compute_hmac(signed.as_bytes(), a[1].bytes(), &algorithm.replace("HS", "sha"))?;
    Ok(SqlValue::text(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))))
}

/// Registers each function with its space-separated SQL names, its `;`-separated signatures and its
/// body. In a body, `c` is the call context and `a` holds the arguments in signature order.
pub(super) fn register(r: &mut FunctionRegistry) {
    r.add("md5", "text -> text; bytea -> text", |_, a| {
        Ok(SqlValue::text(hex::encode(compute_digest(a[0].bytes(), "md5")?)))
    });
    r.add("sha224", "bytea -> bytea", |_, a| return_digest(&a[0], "sha224"));
    r.add("sha256", "bytea -> bytea", |_, a| return_digest(&a[0], "sha256"));
    r.add("sha384", "bytea -> bytea", |_, a| return_digest(&a[0], "sha384"));
    r.add("sha512", "bytea -> bytea", |_, a| return_digest(&a[0], "sha512"));
    r.add_extension("digest", "text, text -> bytea; bytea, text -> bytea", |_, a| {
        return_digest(&a[0], a[1].str())
    });
    r.add_extension("hmac", "text, text, text -> bytea; bytea, bytea, text -> bytea", |c, a| {
        c.meter().spend(64)?;
        Ok(Bytes(compute_hmac(a[0].bytes(), a[1].bytes(), a[2].str())?.into()))
    });
    r.add_extension(
        "sign",
        "unprinted payload: json, secret: text, algorithm: text = HS256 -> text",
        sign_token,
    );
    r.add_extension("crypt", "text, text -> text", hash_password);
    for (names, signatures, body) in [
        ("gen_salt", "text, int4 as rounds: int4 = 6 -> text", generate_salt as super::ScalarBody),
        ("uuid_generate_v1 uuid_generate_v1mc", "-> uuid", generate_timed_uuid),
    ] {
        r.register(names, signatures, FunctionBody::Scalar(body), |it| {
            (it.is_volatile, it.is_extension) = (true, true);
        });
    }
    r.add_extension(
        "uuid_generate_v3",
        "namespace: uuid as uuid, name: text as text -> uuid",
        |_, a| derive_uuid(a, "md5", Builder::from_md5_bytes),
    );
    r.add_extension(
        "uuid_generate_v5",
        "namespace: uuid as uuid, name: text as text -> uuid",
        |_, a| derive_uuid(a, "sha1", Builder::from_sha1_bytes),
    );
    r.add_extension("uuid_nil", "-> uuid", |_, _| Ok(Uuid([0; 16])));
    r.add_extension("uuid_ns_dns", "-> uuid", |_, _| {
        Ok(Uuid(uuid::Uuid::NAMESPACE_DNS.into_bytes()))
    });
    r.add_extension("uuid_ns_url", "-> uuid", |_, _| {
        Ok(Uuid(uuid::Uuid::NAMESPACE_URL.into_bytes()))
    });
    r.add_extension("uuid_ns_oid", "-> uuid", |_, _| {
        Ok(Uuid(uuid::Uuid::NAMESPACE_OID.into_bytes()))
    });
}
