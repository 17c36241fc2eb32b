//! The built-in OAuth and OIDC providers: their endpoints, scopes and claim mappings. Names and
//! user IDs are those of Supabase Auth, so migrated identities keep working.

pub(crate) const APPLE: &str = "apple";
pub(crate) const APPLE_ISSUER: &str = "https://appleid.apple.com";
pub(crate) const AZURE: &str = "azure";
/// Microsoft's claim that the owner of an email address's domain is verified.
pub(crate) const DOMAIN_VERIFIED_CLAIM: &str = "xms_edov";
pub(crate) const GITHUB: &str = "github";

/// How to sign in with a provider.
pub(crate) struct ProviderPreset {
    pub(crate) name: &'static str,
    pub(crate) protocol: ProviderProtocol,
    pub(crate) scopes: &'static [&'static str],
    /// Whether it supports PKCE. LinkedIn, for one, rejects a `code_verifier`.
    pub(crate) has_pkce: bool,
    /// Whether it accepts the client secret only by HTTP Basic authentication.
    pub(crate) wants_basic: bool,
    /// Whether it returns the code in a `POST` (`response_mode=form_post`).
    pub(crate) posts_form: bool,
    pub(crate) email_proof: EmailProof,
}

pub(crate) enum ProviderProtocol {
    /// OpenID Connect with this default issuer. The profile is in the ID token.
    Oidc(&'static str),
    /// Plain OAuth 2.0. The profile is fetched with the access token.
    OAuth(OAuthApi),
}

/// The endpoints of an OAuth provider, and JSON Pointers into its user profile.
pub(crate) struct OAuthApi {
    pub(crate) authorize_url: &'static str,
    pub(crate) token_url: &'static str,
    pub(crate) user_url: &'static str,
    pub(crate) client_proof: ClientProof,
    pub(crate) subject: &'static str,
    pub(crate) email: EmailSource,
    pub(crate) name: &'static str,
    pub(crate) user_name: Option<&'static str>,
    pub(crate) avatar: AvatarSource,
}

/// What identifies the app in a profile request, besides the access token.
pub(crate) enum ClientProof {
    None,
    /// The `Client-Id` header.
    IdHeader,
    /// `appsecret_proof`: the HMAC of the access token under the client secret.
    SecretHmac,
}

pub(crate) enum EmailSource {
    /// A pointer into the profile.
    Profile(&'static str),
    /// The array at `items` in the response from `url`. The entry whose `primary` is true counts.
    List { url: &'static str, items: &'static str, primary: &'static str },
}

pub(crate) enum AvatarSource {
    /// A pointer to the URL.
    Url(&'static str),
    /// A pointer to a hash. The URL is `{base}/{subject}/{hash}.png`.
    Hash { base: &'static str, hash: &'static str },
}

/// What shows that the user owns the email address. A verified address signs in to the account that
/// has it, so a wrong entry here allows account takeover.
pub(crate) enum EmailProof {
    /// All of these flags are true.
    Flags(&'static [&'static str]),
    /// This timestamp is set.
    Timestamp(&'static str),
    /// The provider documents that it returns only verified addresses.
    Documented,
    /// The provider does not say. The `trust_email` setting decides.
    Unstated,
    /// Users can enter any address, so `trust_email` is rejected. An address counts only if one of
    /// these flags is true.
    Unchecked(&'static [&'static str]),
}

/// Any OIDC provider that has no preset.
pub(crate) const GENERIC_OIDC: ProviderPreset = ProviderPreset {
    name: "",
    protocol: ProviderProtocol::Oidc(""),
    scopes: &["openid", "email", "profile"],
    has_pkce: true,
    wants_basic: false,
    posts_form: false,
    email_proof: EmailProof::Flags(&["/email_verified"]),
};

pub(crate) static PRESETS: [ProviderPreset; 14] = [
    ProviderPreset {
        name: APPLE,
        protocol: ProviderProtocol::Oidc(APPLE_ISSUER),
        scopes: &["name", "email"],
        has_pkce: false,
        posts_form: true,
        ..GENERIC_OIDC
    },
    ProviderPreset {
        name: AZURE,
        protocol: ProviderProtocol::Oidc("https://login.microsoftonline.com/common/v2.0"),
        // The administrator of any tenant can give a user any address, and any `email_verified`.
        email_proof: EmailProof::Unchecked(&["/xms_edov"]),
        ..GENERIC_OIDC
    },
    ProviderPreset {
        name: "bitbucket",
        protocol: ProviderProtocol::OAuth(OAuthApi {
            authorize_url: "https://bitbucket.org/site/oauth2/authorize",
            token_url: "https://bitbucket.org/site/oauth2/access_token",
            user_url: "https://api.bitbucket.org/2.0/user",
            client_proof: ClientProof::None,
            subject: "/uuid",
            email: EmailSource::List {
                url: "https://api.bitbucket.org/2.0/user/emails",
                items: "/values",
                primary: "is_primary",
            },
            name: "/display_name",
            user_name: Some("/username"),
            avatar: AvatarSource::Url("/links/avatar/href"),
        }),
        scopes: &["account", "email"],
        has_pkce: false,
        wants_basic: true,
        email_proof: EmailProof::Flags(&["/is_confirmed"]),
        ..GENERIC_OIDC
    },
    ProviderPreset {
        name: "discord",
        protocol: ProviderProtocol::OAuth(OAuthApi {
            authorize_url: "https://discord.com/api/oauth2/authorize",
            token_url: "https://discord.com/api/oauth2/token",
            user_url: "https://discord.com/api/users/@me",
            client_proof: ClientProof::None,
            subject: "/id",
            email: EmailSource::Profile("/email"),
            name: "/global_name",
            user_name: Some("/username"),
            avatar: AvatarSource::Hash {
                base: "https://cdn.discordapp.com/avatars",
                hash: "/avatar",
            },
        }),
        scopes: &["identify", "email"],
        has_pkce: false,
        email_proof: EmailProof::Flags(&["/verified"]),
        ..GENERIC_OIDC
    },
    ProviderPreset {
        name: "facebook",
        protocol: ProviderProtocol::OAuth(OAuthApi {
            authorize_url: "https://www.facebook.com/dialog/oauth",
            token_url: "https://graph.facebook.com/oauth/access_token",
            user_url: "https://graph.facebook.com/me?fields=id,email,name,picture",
            client_proof: ClientProof::SecretHmac,
            subject: "/id",
            email: EmailSource::Profile("/email"),
            name: "/name",
            user_name: None,
            avatar: AvatarSource::Url("/picture/data/url"),
        }),
        scopes: &["email"],
        has_pkce: false,
        email_proof: EmailProof::Unstated,
        ..GENERIC_OIDC
    },
    ProviderPreset {
        name: GITHUB,
        protocol: ProviderProtocol::OAuth(OAuthApi {
            authorize_url: "https://github.com/login/oauth/authorize",
            token_url: "https://github.com/login/oauth/access_token",
            user_url: "https://api.github.com/user",
            client_proof: ClientProof::None,
            subject: "/id",
            email: EmailSource::List {
                url: "https://api.github.com/user/emails",
                items: "",
                primary: "primary",
            },
            name: "/name",
            user_name: Some("/login"),
            avatar: AvatarSource::Url("/avatar_url"),
        }),
        scopes: &["user:email"],
        email_proof: EmailProof::Flags(&["/verified"]),
        ..GENERIC_OIDC
    },
    ProviderPreset {
        name: "gitlab",
        protocol: ProviderProtocol::OAuth(OAuthApi {
            authorize_url: "https://gitlab.com/oauth/authorize",
            token_url: "https://gitlab.com/oauth/token",
            user_url: "https://gitlab.com/api/v4/user",
            client_proof: ClientProof::None,
            subject: "/id",
            email: EmailSource::Profile("/email"),
            name: "/name",
            user_name: Some("/username"),
            avatar: AvatarSource::Url("/avatar_url"),
        }),
        scopes: &["read_user"],
        email_proof: EmailProof::Timestamp("/confirmed_at"),
        ..GENERIC_OIDC
    },
    ProviderPreset {
        name: "google",
        protocol: ProviderProtocol::Oidc("https://accounts.google.com"),
        ..GENERIC_OIDC
    },
    ProviderPreset {
        name: "kakao",
        protocol: ProviderProtocol::OAuth(OAuthApi {
            authorize_url: "https://kauth.kakao.com/oauth/authorize",
            token_url: "https://kauth.kakao.com/oauth/token",
            user_url: "https://kapi.kakao.com/v2/user/me",
            client_proof: ClientProof::None,
            subject: "/id",
            email: EmailSource::Profile("/kakao_account/email"),
            name: "/kakao_account/profile/nickname",
            user_name: None,
            avatar: AvatarSource::Url("/kakao_account/profile/profile_image_url"),
        }),
        scopes: &["account_email", "profile_image", "profile_nickname"],
        has_pkce: false,
        email_proof: EmailProof::Flags(&[
            "/kakao_account/is_email_valid",
            "/kakao_account/is_email_verified",
        ]),
        ..GENERIC_OIDC
    },
    // Its ID tokens omit the nonce, so the profile comes from its userinfo endpoint.
    ProviderPreset {
        name: "linkedin_oidc",
        protocol: ProviderProtocol::OAuth(OAuthApi {
            authorize_url: "https://www.linkedin.com/oauth/v2/authorization",
            token_url: "https://www.linkedin.com/oauth/v2/accessToken",
            user_url: "https://api.linkedin.com/v2/userinfo",
            client_proof: ClientProof::None,
            subject: "/sub",
            email: EmailSource::Profile("/email"),
            name: "/name",
            user_name: None,
            avatar: AvatarSource::Url("/picture"),
        }),
        has_pkce: false,
        ..GENERIC_OIDC
    },
    ProviderPreset {
        name: "slack_oidc",
        protocol: ProviderProtocol::Oidc("https://slack.com"),
        has_pkce: false,
        ..GENERIC_OIDC
    },
    ProviderPreset {
        name: "spotify",
        protocol: ProviderProtocol::OAuth(OAuthApi {
            authorize_url: "https://accounts.spotify.com/authorize",
            token_url: "https://accounts.spotify.com/api/token",
            user_url: "https://api.spotify.com/v1/me",
            client_proof: ClientProof::None,
            subject: "/id",
            email: EmailSource::Profile("/email"),
            name: "/display_name",
            user_name: None,
            avatar: AvatarSource::Url("/images/0/url"),
        }),
        scopes: &["user-read-email"],
        has_pkce: false,
        wants_basic: true,
        email_proof: EmailProof::Unchecked(&[]),
        ..GENERIC_OIDC
    },
    ProviderPreset {
        name: "twitch",
        protocol: ProviderProtocol::OAuth(OAuthApi {
            authorize_url: "https://id.twitch.tv/oauth2/authorize",
            token_url: "https://id.twitch.tv/oauth2/token",
            user_url: "https://api.twitch.tv/helix/users",
            client_proof: ClientProof::IdHeader,
            subject: "/data/0/id",
            email: EmailSource::Profile("/data/0/email"),
            name: "/data/0/display_name",
            user_name: Some("/data/0/login"),
            avatar: AvatarSource::Url("/data/0/profile_image_url"),
        }),
        scopes: &["user:read:email"],
        has_pkce: false,
        email_proof: EmailProof::Documented,
        ..GENERIC_OIDC
    },
    ProviderPreset {
        name: "x",
        protocol: ProviderProtocol::OAuth(OAuthApi {
            authorize_url: "https://x.com/i/oauth2/authorize",
            token_url: "https://api.x.com/2/oauth2/token",
            user_url: "https://api.x.com/2/users/me?user.fields=confirmed_email,profile_image_url",
            client_proof: ClientProof::None,
            subject: "/data/id",
            email: EmailSource::Profile("/data/confirmed_email"),
            name: "/data/name",
            user_name: Some("/data/username"),
            avatar: AvatarSource::Url("/data/profile_image_url"),
        }),
        scopes: &["users.read", "users.email", "tweet.read"],
        wants_basic: true,
        email_proof: EmailProof::Documented,
        ..GENERIC_OIDC
    },
];
